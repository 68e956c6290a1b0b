//! The job `lead`: one leader at a time, whose writes are fenced.

use std::io::Write as _;

use conclave_tests::Request;
use conclave_tests::wait::try_wait_for;
use serde_json::Value;

use super::adapter::{ClientAdapter, appending, whole_lines};
use super::cell::{CellResult, ClientCell, require};
use super::row::{SOON, TTL};

impl ClientCell {
    /// Returns the lock as the cluster has it.
    pub(super) async fn lock(&self) -> Value {
        let target = format!("/api/locks?name={}", self.name);
        self.site.read(&target).await
    }

    /// Returns the only candidate that believes that it leads, and its fencing token.
    pub(super) fn leader(&self) -> CellResult<(usize, u64)> {
        let leaders = self.active().filter_map(|it| Some((it.id, it.token()?)));
        match Vec::from_iter(leaders)[..] {
            [leader] => Ok(leader),
            ref leaders => Err(format!("the leaders and their tokens are {leaders:?}")),
        }
    }

    /// Checks that every candidate but `leader` is in the queue.
    pub(super) fn check_queued(&self, lock: &Value, leader: Option<usize>) -> CellResult {
        let waiters = lock["next"].as_array().map_or(&[][..], Vec::as_slice);
        let owners = Vec::from_iter(waiters.iter().filter_map(|it| it["owner"].as_str()));
        let is_queued = |candidate: &ClientAdapter| {
            Some(candidate.id) == leader || owners.iter().any(|it| candidate.is_owner(it))
        };
        require(self.active().all(is_queued), || {
            format!("a candidate is not in the queue: {lock}")
        })
    }

    /// Starts `conclave lock` again after it has lost its lock, as a service manager does.
    pub(super) fn restart_commands(&mut self) {
        for id in Vec::from_iter(self.active().map(|it| it.id)) {
            if self.has_lost_its_lock(&self.adapters[id]) {
                self.adapters[id].is_retired.set(true);
                let successor = self.add();
                self.adapters[successor].is_restart = true;
            }
        }
    }

    /// Waits until the lock's holder leads and writes anew, and all other candidates wait.
    pub(super) async fn wait_for_one_leader(&mut self) -> CellResult {
        let before = whole_lines(&self.journal).len();
        let waiting = try_wait_for("one candidate leads", SOON, async || {
            self.restart_commands();
            if let Err(ending) = self.check_running() {
                return Ok(Err(ending));
            }
            let (leader, token) = self.leader()?;
            let has_written =
                whole_lines(&self.journal)[before..].contains(&format!("{leader} wrote"));
            require(has_written, || {
                format!("{leader} leads, but does not write")
            })?;
            let lock = self.lock().await;
            require(lock["token"] == token, || format!("token {token}: {lock}"))?;
            self.check_queued(&lock, Some(leader)).map(Ok)
        });
        Box::pin(waiting).await?
    }

    /// Waits until a candidate no longer leads under this token. Its own clock must suffice for that.
    pub(super) async fn wait_stops_leading(&self, (id, token): (usize, u64)) -> CellResult {
        self.within(TTL, "the holder stops", async || {
            let leads = self.adapters[id].token() == Some(token);
            require(!leads, || format!("it leads with token {token}"))
        })
        .await
    }

    /// Notes that the row takes the lock from a leader, which cannot stop before the next one leads.
    pub(super) fn excuse(&self, id: usize) {
        let noted = appending(&self.journal).write_all(format!("{id} excused\n").as_bytes());
        noted.expect("a writable journal");
    }

    /// Checks that each leader has stopped its work before the next one began.
    pub(super) fn check_one_leader_at_a_time(&self) -> CellResult {
        let mut leader = None;
        for line in whole_lines(&self.journal) {
            let mut words = line.split(' ');
            let id = words.next().map(str::to_owned);
            match words.next() {
                Some("leading") => {
                    require(leader.is_none() || leader == id, || {
                        format!("`{line}`, although {leader:?} was not told to stop")
                    })?;
                    leader = id;
                }
                Some("stopped" | "excused") if leader == id => leader = None,
                _ => {}
            }
        }
        Ok(())
    }

    /// Checks that each applied write has the token under which the lock was held at its revision.
    pub(super) async fn check_fenced(&self) -> CellResult {
        let events = self.site.events(&self.name).await;
        let target = format!("/api/keys/{}?history=true&limit=1000", self.name);
        let history = self.site.ask(&Request::get(&target)).await.json();
        let mut held = None;
        for event in events {
            if event["type"] == "put" {
                let mut versions = history["versions"].as_array().into_iter().flatten();
                let version = versions.find(|it| it["revision"] == event["revision"]);
                let value = version.expect("a kept version")["record"]["value"].as_str();
                let token = value.and_then(|it| it.parse().ok());
                require(token.is_some() && token == held, || {
                    format!("a write with token {token:?} was applied under {held:?}")
                })?;
            } else if event["change"] == "granted" {
                held = event["token"].as_u64();
            } else if event["token"].as_u64() == held {
                held = None;
            }
        }
        Ok(())
    }
}
