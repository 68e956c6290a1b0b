//! The rule of locks with several holders, as scripts of commands and their exact effects.
//!
//! A line is `COMMAND => EFFECTS`. Claims are named by their owners, and last 1,000 ms. The effects
//! are the changes in their order, or else the refusal.

use std::collections::BTreeMap;

use conclave_shared::limits;

use super::*;

struct LockScript {
    machine: TestMachine,
    sessions: BTreeMap<String, SessionId>,
    tokens: BTreeMap<String, u64>,
}

impl LockScript {
    fn command(&mut self, words: &[&str]) -> Command {
        let mut guard = None;
        let op = match *words {
            ["wait", owner, limit] => claim(owner, limit.parse().unwrap(), true),
            ["try", owner, limit] => claim(owner, limit.parse().unwrap(), false),
            ["again", owner, limit] => {
                let (session, limit) = (self.sessions[owner], limit.parse().unwrap());
                let limit = LockLimit::new(limit).unwrap();
                Op::acquire(lock(), owner.into(), 1_000, Some(session), true, limit)
            }
            ["renew", owner] => renew(self.sessions[owner]),
            ["release", owner] => leave(self.sessions[owner]),
            ["release", owner, "with", other] => release(Release::Claim {
                session: Some(self.sessions[owner]),
                token: Some(self.tokens[other]),
            }),
            ["break"] => release(Release::Break),
            ["tick"] => Op::Tick,
            [verb @ ("guard" | "break"), owner] => {
                guard = Some(Guard {
                    lock: lock(),
                    token: self.tokens[owner],
                });
                if verb == "break" {
                    release(Release::Break)
                } else {
                    put("k", "v")
                }
            }
            ["if", owner] => Op::Transaction(TxnCommand {
                conditions: vec![TxnCondition::Lock {
                    lock: lock(),
                    token: self.tokens[owner],
                }],
                then: Vec::new(),
                or_else: None,
            }),
            ["as", owner, ref rest @ ..] => self.command(rest).op.naming_owner(owner.into()),
            ["at", now_ms, ref rest @ ..] => {
                self.machine.now_ms = now_ms.parse().unwrap();
                return self.command(rest);
            }
            _ => panic!("unknown command {words:?}"),
        };
        Command {
            guard,
            ..self.machine.command(op)
        }
    }

    fn effects(&mut self, result: &ApplyResult) -> String {
        if let Outcome::Rejected(rejection) = &result.outcome {
            let text = format!("{rejection:?}");
            return text.split(' ').next().unwrap().to_owned();
        }
        let mut effects = Vec::new();
        for change in &result.changes {
            if let Change::Lock(change) = change {
                let owner = change.owner.to_string();
                effects.push(format!("{:?} {owner}", change.kind).to_lowercase());
                self.tokens
                    .extend(change.token.map(|it| (owner.clone(), it)));
                self.sessions.insert(owner, change.session);
            }
        }
        if effects.is_empty() {
            "ok".to_owned()
        } else {
            effects.join(", ")
        }
    }
}

#[track_caller]
fn run(lines: &str) {
    let mut script = LockScript {
        machine: TestMachine::new(),
        sessions: BTreeMap::new(),
        tokens: BTreeMap::new(),
    };
    for line in lines.trim().lines() {
        let (command, expected) = line.split_once("=>").unwrap();
        let command = script.command(&Vec::from_iter(command.split_whitespace()));
        let result = script.machine.apply(&command);
        assert_eq!(script.effects(&result), expected.trim(), "{line}");
    }
}

#[test]
fn a_semaphore_has_as_many_holders_as_its_limit() {
    run("
        wait a 2  => granted a
        try b 2   => granted b
        try c 2   => LockHeld
        wait c 2  => queued c
        wait d 2  => queued d
        release b => released b, granted c
        release a => released a, granted d
        release a => LockLost
    ");
}

#[test]
fn a_queued_writer_is_not_passed_by_readers() {
    run("
        wait a 1000 => granted a
        wait b 1000 => granted b
        wait w 1    => queued w
        try c 1000  => LockHeld
        wait c 1000 => queued c
        wait d 1000 => queued d
        wait x 1    => queued x
        release a   => released a
        release b   => released b, granted w
        release w   => released w, granted c, granted d
    ");
}

#[test]
fn the_lowest_limit_of_a_holder_binds_all_others() {
    run("
        wait w 1  => granted w
        wait a 5  => queued a
        wait b 2  => queued b
        wait c 5  => queued c
        wait d 5  => queued d
        release w => released w, granted a, granted b
        release a => released a, granted c
        release b => released b, granted d
        try e 2   => LockHeld
        try e 3   => granted e
        try f 5   => LockHeld
    ");
}

#[test]
fn the_end_of_the_first_waiter_lets_those_behind_it_in() {
    run("
        wait a 9         => granted a
        wait w 1         => queued w
        wait b 9         => queued b
        release w        => left w, granted b
        wait x 1         => queued x
        at 500 wait c 9  => queued c
        renew a          => ok
        renew b          => ok
        at 1000 tick     => left x, granted c
        at 1500 tick     => expired a, expired b
        at 1999 tick     => ok
        at 2000 tick     => expired c
    ");
}

#[test]
fn a_waiter_that_has_expired_gets_no_grant() {
    run("
        wait w 1          => granted w
        at 100 wait a 3   => queued a
        wait b 3          => queued b
        wait c 3          => queued c
        at 900 renew a    => ok
        renew c           => ok
        at 1100 release w => released w, granted a, left b, granted c
    ");
}

#[test]
fn a_claim_keeps_the_limit_that_it_began_with() {
    run("
        wait a 2  => granted a
        again a 1 => ok
        try b 2   => granted b
        wait c 2  => queued c
        again c 9 => ok
        again a 9 => ok
        again b 9 => ok
        tick      => ok
        release a => released a, granted c
        try d 9   => LockHeld
    ");
}

#[test]
fn a_token_holds_while_its_own_holder_does() {
    run("
        wait a 3         => granted a
        wait b 3         => granted b
        wait c 3         => granted c
        guard a          => ok
        if a             => ok
        release a with b => LockLost
        release b with b => released b
        guard b          => TokenSuperseded
        if b             => ConditionFailed
        if c             => ok
        release c        => released c
        guard c          => LockNotHeld
        guard a          => ok
    ");
}

#[test]
fn a_break_names_one_of_several_holders() {
    run("
        wait a 2 => granted a
        wait b 2 => granted b
        wait w 1 => queued w
        break    => SeveralHolders
        break b  => broken b
        break b  => LockNotHeld
        break    => broken a, granted w
    ");
}

#[test]
fn another_owner_can_neither_renew_nor_release() {
    run("
        wait a 1            => granted a
        wait b 1            => queued b
        wait c 1            => queued c
        as b release a      => LockLost
        as a release b      => LockLost
        at 500 as x renew b => LockLost
        as x again b 1      => LockLost
        as a renew a        => ok
        as c again c 1      => ok
        at 1000 tick        => left b
        as a release a      => released a, granted c
    ");
}

#[test]
fn a_limit_is_1_to_1000() {
    let valid = [0, 1, 1_000, 1_001, 65_537].map(|it| LockLimit::new(it).is_some());
    assert_eq!(valid, [false, true, true, false, false]);
    assert!(postcard::from_bytes::<LockLimit>(&[0]).is_err());
}

#[test]
fn the_grants_of_a_tick_count_towards_its_limit() {
    let mut machine = TestMachine::new();
    for name in ["x", "y", "z"] {
        for waiter in 0..=limits::EXPIRIES_PER_TICK / 2 + 1 {
            let (ttl_ms, limit) = if waiter == 0 { (10, 1) } else { (1_000, 1_000) };
            let (name, limit) = (name.try_into().unwrap(), LockLimit::new(limit).unwrap());
            machine.run(Op::acquire(name, "o".into(), ttl_ms, None, true, limit));
        }
    }
    machine.now_ms = 10;
    assert_eq!(machine.run(Op::Tick), Outcome::Ticked { more: true });
    assert_eq!(machine.run(Op::Tick), Outcome::Ticked { more: false });
}
