//! Tests of the Election service. `a` and `b` are the addresses of two nodes.

use std::fmt::Debug;

use anyhow::{Context, Result, bail, ensure};
use etcd_client::{Error, LeaderKey, LeaderResponse, ProclaimOptions, ResignOptions};

use crate::session::{Session, interrupt, start_etcdctl, still_waits};

fn value(response: &LeaderResponse) -> Result<String> {
    Ok(response.kv().context("no key")?.value_str()?.to_owned())
}

fn refused<T: Debug>(result: Result<T, Error>, message: &str) -> Result<()> {
    match result {
        Err(Error::GRpcStatus(status)) if status.message() == message => Ok(()),
        other => bail!("expected `{message}`, found {other:?}"),
    }
}

async fn proclaim(session: &mut Session, leader: &LeaderKey, value: &str) -> Result<(), Error> {
    let options = ProclaimOptions::new().with_leader(leader.clone());
    session
        .client
        .proclaim(value, Some(options))
        .await
        .map(drop)
}

async fn resign(session: &mut Session, leader: &LeaderKey) -> Result<(), Error> {
    let options = ResignOptions::new().with_leader(leader.clone());
    session.client.resign(Some(options)).await.map(drop)
}

pub async fn succession(a: &str, b: &str) -> Result<()> {
    let (mut first, mut second) = (Session::open(a).await?, Session::open(b).await?);
    refused(first.client.leader("vote").await, "election: no leader")?;
    let leader = first.campaign("vote", "first").await??;
    ensure!(leader.key_str()? == format!("vote/{:x}", first.lease));
    ensure!(leader.lease() == first.lease);
    let mut stream = second.client.observe("vote").await?;
    let mut observed = async || value(&stream.message().await?.context("the stream ended")?);
    ensure!(observed().await? == "first");

    let mut call = second.campaign("vote", "second");
    first.wait_for_keys("vote", 2).await?;
    still_waits(&mut call).await?;
    proclaim(&mut first, &leader, "changed").await?;
    ensure!(observed().await? == "changed");
    ensure!(value(&second.client.leader("vote").await?)? == "changed");

    resign(&mut first, &leader).await?;
    ensure!(call.await??.rev() > leader.rev());
    ensure!(observed().await? == "second");
    refused(
        proclaim(&mut first, &leader, "late").await,
        "election: not leader",
    )?;
    second.client.lease_revoke(second.lease).await?;
    refused(first.client.leader("vote").await, "election: no leader")
}

pub async fn etcdctl(a: &str, b: &str) -> Result<()> {
    let mut session = Session::open(a).await?;
    let leader = session.campaign("both", "crate").await??;
    let mut etcdctl = start_etcdctl(b, &["elect", "both", "etcdctl"]);
    session.wait_for_keys("both", 2).await?;
    still_waits(&mut etcdctl).await?;
    resign(&mut session, &leader).await?;
    let etcdctl = etcdctl.await??;
    ensure!(value(&session.client.leader("both").await?)? == "etcdctl");
    let mut call = session.campaign("both", "crate");
    session.wait_for_keys("both", 2).await?;
    still_waits(&mut call).await?;
    interrupt(etcdctl).await?;
    call.await?.map(drop)
}
