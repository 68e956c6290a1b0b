//! The contenders for a lock or an election: a client with a lease, or an etcdctl process.

use std::{fmt::Debug, process::Stdio, time::Duration};

use anyhow::{Context, Result, bail};
use etcd_client::{Client, GetOptions, LeaderKey, LockOptions};
use tokio::{
    io::{AsyncBufReadExt, BufReader},
    process::{Child, Command},
    task::JoinHandle,
    time::{sleep, timeout},
};

/// A call that runs in the background.
pub type Call<T> = JoinHandle<Result<T>>;

/// A connection with a lease that is never renewed.
pub struct Session {
    pub client: Client,
    pub lease: i64,
}

impl Session {
    /// Opens a session that outlasts its test.
    pub async fn open(address: &str) -> Result<Self> {
        Self::with_ttl(address, 600).await
    }

    pub async fn with_ttl(address: &str, seconds: i64) -> Result<Self> {
        let mut client = Client::connect([address], None).await?;
        let lease = client.lease_grant(seconds, None).await?.id();
        Ok(Self { client, lease })
    }

    /// Asks for a lock. The call returns the holder's key.
    pub fn lock(&self, name: &'static str) -> Call<Vec<u8>> {
        let mut client = self.client.clone();
        let options = LockOptions::new().with_lease(self.lease);
        tokio::spawn(async move { Ok(client.lock(name, Some(options)).await?.key().to_vec()) })
    }

    pub fn campaign(&self, name: &'static str, value: &'static str) -> Call<LeaderKey> {
        let (mut client, lease) = (self.client.clone(), self.lease);
        tokio::spawn(async move {
            let mut response = client.campaign(name, value, lease).await?;
            response.take_leader().context("no leader key")
        })
    }

    /// Waits until the holder and the waiters of `name` have `count` keys.
    pub async fn wait_for_keys(&mut self, name: &str, count: i64) -> Result<()> {
        loop {
            let options = GetOptions::new().with_prefix();
            let found = self.client.get(format!("{name}/"), Some(options)).await?;
            if found.count() == count {
                return Ok(());
            }
            sleep(Duration::from_millis(20)).await;
        }
    }
}

/// Fails if the call returns within half a second.
pub async fn still_waits<T: Debug>(call: &mut Call<T>) -> Result<()> {
    if let Ok(result) = timeout(Duration::from_millis(500), call).await {
        bail!("a waiter returned too early, with {result:?}");
    }
    Ok(())
}

/// Starts `etcdctl lock` or `etcdctl elect`. The call returns when etcdctl has won and printed its key.
pub fn start_etcdctl(address: &str, arguments: &[&str]) -> Call<Child> {
    let mut command = Command::new("etcdctl");
    command.args(["--endpoints", address]).args(arguments);
    command.stdout(Stdio::piped()).kill_on_drop(true);
    tokio::spawn(async move {
        let mut child = command.spawn()?;
        let output = BufReader::new(child.stdout.as_mut().context("no pipe")?);
        output.lines().next_line().await?.context("etcdctl ended")?;
        Ok(child)
    })
}

/// Makes etcdctl unlock or resign.
pub async fn interrupt(mut etcdctl: Child) -> Result<()> {
    let kill = format!("kill -INT {}", etcdctl.id().context("etcdctl ended")?);
    Command::new("sh").args(["-c", &kill]).status().await?;
    etcdctl.wait().await?;
    Ok(())
}
