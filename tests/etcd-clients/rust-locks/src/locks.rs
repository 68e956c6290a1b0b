//! Tests of the Lock service. `a` and `b` are the addresses of two nodes.

use anyhow::{Context, Result, ensure};
use etcd_client::Client;

use crate::session::{Session, interrupt, start_etcdctl, still_waits};

pub async fn order(a: &str, b: &str) -> Result<()> {
    let mut holder = Session::open(a).await?;
    let key = holder.lock("order").await??;
    ensure!(str::from_utf8(&key)? == format!("order/{:x}", holder.lease));
    ensure!(
        holder.lock("order").await?? == key,
        "a repeated call got another key"
    );
    let mut second = Session::open(b).await?.lock("order");
    holder.wait_for_keys("order", 2).await?;
    let mut third = Session::open(a).await?.lock("order");
    holder.wait_for_keys("order", 3).await?;
    still_waits(&mut second).await?;
    holder.client.unlock(key).await?;
    let key = second.await??;
    still_waits(&mut third).await?;
    holder.client.unlock(key).await?;
    holder.client.unlock(third.await??).await?;
    holder.wait_for_keys("order", 0).await
}

async fn read_count(client: &mut Client) -> Result<u32> {
    let response = client.get("count", None).await?;
    Ok(response
        .kvs()
        .first()
        .context("no count")?
        .value_str()?
        .parse()?)
}

/// Two holders at once would lose an increment.
pub async fn counter(a: &str, b: &str) -> Result<()> {
    let add_25 = async |address| {
        let mut session = Session::open(address).await?;
        for _ in 0..25 {
            let key = session.lock("counter").await??;
            let next = read_count(&mut session.client).await? + 1;
            session.client.put("count", next.to_string(), None).await?;
            session.client.unlock(key).await?;
        }
        anyhow::Ok(())
    };
    let mut client = Client::connect([a], None).await?;
    client.put("count", "0", None).await?;
    tokio::try_join!(add_25(a), add_25(b), add_25(a), add_25(b))?;
    ensure!(read_count(&mut client).await? == 100);
    Ok(())
}

pub async fn expiry(a: &str, b: &str) -> Result<()> {
    let mut waiter = Session::open(b).await?;
    let key = Session::with_ttl(a, 4).await?.lock("expiry").await??;
    let mut call = waiter.lock("expiry");
    still_waits(&mut call).await?;
    call.await??;
    ensure!(waiter.client.get(key, None).await?.count() == 0);
    Ok(())
}

/// The waiter's key is removed, although its lease and its connection remain.
pub async fn cancelled_waiter(a: &str, b: &str) -> Result<()> {
    let key = Session::open(a).await?.lock("cancelled").await??;
    let mut waiter = Session::open(b).await?;
    let mut call = waiter.lock("cancelled");
    waiter.wait_for_keys("cancelled", 2).await?;
    still_waits(&mut call).await?;
    call.abort();
    waiter.wait_for_keys("cancelled", 1).await?;
    ensure!(waiter.client.get(key, None).await?.count() == 1);
    Ok(())
}

pub async fn revoked_waiter(a: &str, b: &str) -> Result<()> {
    let key = Session::open(a).await?.lock("revoked").await??;
    let mut waiter = Session::open(b).await?;
    let call = waiter.lock("revoked");
    waiter.wait_for_keys("revoked", 2).await?;
    waiter.client.lease_revoke(waiter.lease).await?;
    waiter.client.unlock(key).await?;
    ensure!(call.await?.is_err(), "the waiter got the lock");
    Ok(())
}

/// The crate's own example locks in this way. The server then grants a lease.
pub async fn without_lease(a: &str) -> Result<()> {
    let mut client = Client::connect([a], None).await?;
    let lock = client.lock("plain", None).await?;
    let found = client.get(lock.key(), None).await?;
    ensure!(found.kvs().first().context("no key")?.lease() != 0);
    client.unlock(lock.key()).await?;
    ensure!(client.get(lock.key(), None).await?.count() == 0);
    Ok(())
}

/// etcdctl does not call the service: it locks with transactions and watches.
pub async fn etcdctl(a: &str, b: &str) -> Result<()> {
    let mut session = Session::open(a).await?;
    let key = session.lock("mixed").await??;
    let mut etcdctl = start_etcdctl(b, &["lock", "mixed"]);
    session.wait_for_keys("mixed", 2).await?;
    still_waits(&mut etcdctl).await?;
    session.client.unlock(key).await?;
    let etcdctl = etcdctl.await??;
    let mut call = session.lock("mixed");
    session.wait_for_keys("mixed", 2).await?;
    still_waits(&mut call).await?;
    interrupt(etcdctl).await?;
    call.await?.map(drop)
}
