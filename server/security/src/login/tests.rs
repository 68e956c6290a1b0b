//! Tests of the `-login` file, of its rules, and of signatures that `openssl` has made.

use serde_json::{Value, json};

use super::*;

const PEOPLE: &str = "kind = 'people'\nissuer = 'https://id.example'\nclient-id = 'kv'";
const GOOGLE: &str = "kind = 'people'\nissuer = 'https://accounts.google.com'\nclient-id = 'kv'";
const GITHUB: &str = "kind = 'github'\nissuer = 'https://id.example'\naudience = 'ci'";
const GITLAB: &str = "kind = 'gitlab'\nissuer = 'https://id.example'\naudience = 'ci'";
const PODS: &str = "kind = 'kubernetes'\nissuer = 'https://id.example'\naudience = 'ci'";

fn parse(text: &str) -> Result<LoginFile, String> {
    LoginFile::parse(text, Path::new("etc"))
}

fn with_rule(provider: &str, when: &str, allow: &str) -> Result<LoginFile, String> {
    let rule = format!("[rule.r]\nprovider = 'p'\nwhen = {{ {when} }}\nallow = [{allow}]");
    parse(&format!("[provider.p]\n{provider}\n{rule}"))
}

fn claims(mut more: Value) -> ProviderClaims {
    more["iss"] = json!("https://id.example");
    more["sub"] = more.get("sub").cloned().unwrap_or_else(|| json!("1"));
    serde_json::from_value(more).unwrap()
}

#[test]
#[rustfmt::skip]
fn an_unsafe_or_mistaken_provider_is_refused() {
    let issued_by = |provider: &str, issuer: &str| provider.replace("https://id.example", issuer);
    let entra = |tenant| issued_by(PEOPLE, &format!("https://login.microsoftonline.com/{tenant}/v2.0"));
    for (provider, reason) in [
        (format!("{PEOPLE}\nclient-secret = 'hush'"), "line 5: unknown field `client-secret`"),
        (format!("{PEOPLE}\n[rules.r]"), "unknown field `rules`"),
        (PEOPLE.replace("people", "ldap"), "unknown variant `ldap`"),
        (issued_by(PEOPLE, "http://id.example"), "must be an https:// address"),
        (issued_by(PEOPLE, "https://id.example?a"), "must be an https:// address"),
        (issued_by(PEOPLE, "https://user@id.example"), "must be an https:// address"),
        (entra("common"), "other companies"),
        (entra("Organizations"), "other companies"),
        (entra("consumers"), "other companies"),
        (entra("9188040d-6c67-4c5b-b112-36a304b66dad"), "other companies"),
        (PEOPLE.replace("'kv'", "''"), "`client-id` is missing"),
        (GITHUB.replace("audience = 'ci'", ""), "`audience` is missing"),
        (PODS.replace("'ci'", "'https://id.example/'"), "must not be the issuer"),
        (format!("{PEOPLE}\n[provider.q]\n{}", GITLAB.replace("'ci'", "'kv'")), "must not be the `client-id`"),
        (format!("{}\n[provider.q]\n{PEOPLE}", GITLAB.replace("'ci'", "'kv'")), "must not be the `client-id`"),
        (format!("{GITHUB}\n[provider.q]\n{PODS}"), "`p` has the same issuer"),
        (format!("{PEOPLE}\n[provider.q]\n{GOOGLE}"), "only one may be"),
        (issued_by(PODS, "https://GitLab.com:443/"), "needs kind = \"gitlab\""),
        (issued_by(GITLAB, "https://token.actions.githubusercontent.com/acme"), "needs kind = \"github\""),
        (format!("{PEOPLE}\naudience = 'a'"), "takes no `audience`"),
        (format!("{PEOPLE}\nkeys-file = 'a'"), "takes no `keys-file`"),
        (format!("{PODS}\nclient-id = 'a'"), "takes no `client-id`"),
        (format!("{PEOPLE}\nscopes = ['email groups']"), "must be one word"),
        (format!("{PEOPLE}\ndashboards = ['http://kv.example/ui/']"), "must be an https:// address"),
        (format!("{PEOPLE}\ndashboards = ['https://kv.example/ui']"), "ends in a slash"),
        (format!("{PEOPLE}\nttl = '25h'"), "`ttl` must be"),
        (format!("{PEOPLE}\nttl = '0s'"), "`ttl` must be"),
        (format!("{PEOPLE}\n[provider.'a b']\n{PODS}"), "a name must"),
        (format!("{PEOPLE}\n[rule.r]\nprovider = 'q'\nallow = ['admin']"), "no provider `q`"),
        (format!("{PEOPLE}\n[rule.r]\nprovider = 'p'\nallow = ['admin']"), "would admit everybody"),
        (format!("{PEOPLE}\n[rule.r]\nprovider = 'p'\nwen = {{}}"), "unknown field `wen`"),
    ] {
        let error = parse(&format!("[provider.p]\n{provider}")).expect_err(&provider);
        assert!(error.contains(reason) && !error.contains("hush"), "{provider}\n{error}");
    }
    parse(&format!("[provider.p]\n{}", entra("72f988bf-0000-0000-0000-000000000000"))).unwrap();
    parse(&format!("[provider.p]\n{}", issued_by(PEOPLE, "https://gitlab.com"))).unwrap();
}

#[test]
#[rustfmt::skip]
fn a_rule_that_would_admit_strangers_is_refused() {
    let read = "'read:'";
    for (provider, when, allow, reason) in [
        (PEOPLE, "", read, "would admit everybody"),
        (PEOPLE, "iss = 'a', aud = 'b', azp = 'c', email_verified = true", read, "would admit everybody"),
        (PEOPLE, "sub = '*'", read, "bare `*`"),
        (PEOPLE, "groups = 'ops', email = '*'", read, "bare `*`"),
        (PEOPLE, "sub = '**'", read, "has a `*`"),
        (PEOPLE, "groups = 'ops*'", read, "has a `*`"),
        (PEOPLE, "email = '*example.com'", read, "has a `*`"),
        (PEOPLE, "email = '*@*.example.com'", read, "has a `*`"),
        (PEOPLE, "groups = ''", read, "needs one value"),
        (PEOPLE, "groups = ['a', 'b']", read, "needs one value"),
        (PEOPLE, "groups = 'ops'", "", "at least one permission"),
        (PEOPLE, "groups = 'ops'", "'root'", "expected status"),
        (GOOGLE, "email = '*@example.com'", read, "needs `hd`"),
        (GOOGLE, "sub = '1*'", read, "needs `hd`"),
        (GITHUB, "repository = 'a/b', ref = 'refs/heads/main'", read, "needs `repository_id`"),
        (GITHUB, "repository_id = 1, ref = '*'", read, "bare `*`"),
        (GITHUB, "repository_id = 1", "'admin'", "need `ref` or `environment`"),
        (GITHUB, "repository_owner_id = 1", "'read:', 'write:a'", "need `ref` or `environment`"),
        (GITLAB, "project_id = 1", "'lock:a'", "need `ref` or `environment`"),
        (GITLAB, "project_path = 'a/b'", read, "needs `project_id`"),
        (GITLAB, "namespace_id = 1, ref = 'main'", read, "needs `ref_type`"),
        (PODS, "jti = 'a'", read, "whole namespace"),
        (PODS, "sub = 'system:*'", read, "whole namespace"),
        (PODS, "sub = 'system:serviceaccount:*'", read, "whole namespace"),
        (PODS, "sub = 'system:serviceaccount:prod*'", read, "whole namespace"),
        (PODS, "sub = 'system:serviceaccount::*'", read, "whole namespace"),
        (PODS, "sub = 'system:serviceaccount:*:web'", read, "has a `*`"),
    ] {
        let error = with_rule(provider, when, allow).expect_err(when);
        assert!(error.contains(reason), "{when}: {error}");
    }
    with_rule(GOOGLE, "hd = 'example.com'", "'admin'").unwrap();
    with_rule(GOOGLE, "sub = '1'", "'admin'").unwrap();
    with_rule(GITHUB, "repository_id = 1, environment = 'prod'", "'admin'").unwrap();
}

#[test]
#[rustfmt::skip]
fn a_rule_matches_only_if_all_its_conditions_hold() {
    let email = |address: &str| json!({"email": address, "email_verified": true});
    let pod = |name: &str| json!({"sub": format!("system:serviceaccount:{name}")});
    let (of_domain, in_prod) = ("email = '*@example.com'", "sub = 'system:serviceaccount:prod:*'");
    for (provider, when, sent, matches) in [
        (PEOPLE, "groups = 'ops'", json!({"groups": ["dev", "ops"]}), true),
        (PEOPLE, "groups = 'ops'", json!({"groups": "ops"}), true),
        (PEOPLE, "groups = 'ops'", json!({"groups": "dev,ops"}), false),
        (PEOPLE, "groups = 'ops'", json!({"groups": ["Ops", "ops2", {"ops": true}]}), false),
        (PEOPLE, "groups = 'ops', hd = 'a'", json!({"groups": "ops"}), false),
        (PEOPLE, "level = 3, staff = true", json!({"level": 3, "staff": "true"}), true),
        (PEOPLE, of_domain, email("ada@example.com"), true),
        (PEOPLE, of_domain, email("ada@notexample.com"), false),
        (PEOPLE, of_domain, email("ada@example.com@other.example"), false),
        (PEOPLE, of_domain, json!({"email": "ada@example.com"}), false),
        (PEOPLE, of_domain, json!({"email": "ada@example.com", "email_verified": "false"}), false),
        (PODS, in_prod, pod("prod:web"), true),
        (PODS, in_prod, pod("prod2:web"), false),
    ] {
        let file = with_rule(provider, when, "'read:'").unwrap();
        assert_eq!(file.try_claims(&claims(sent.clone())).is_ok(), matches, "{when}: {sent}");
    }
}

#[test]
fn matching_rules_add_up_until_the_token_is_full() {
    let rule = |number| {
        let allow = format!("allow = ['status', 'read:{number}/']");
        format!("[rule.r{number}]\nprovider = 'p'\nwhen.groups = '{number}'\n{allow}\n")
    };
    let rules = String::from_iter((0..32).map(rule));
    let file = parse(&format!("[provider.p]\n{PEOPLE}\n{rules}")).unwrap();
    let in_groups = |count| file.try_claims(&claims(json!({"groups": Vec::from_iter(0..count)})));
    assert_eq!(in_groups(31).unwrap().allow.len(), 32);
    assert!(in_groups(32).unwrap_err().contains("than a token can hold"));
}

#[test]
fn a_file_from_windows_means_the_same_and_its_paths_start_at_its_folder() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("login.toml");
    let text = format!("\u{feff}{}", fuzzing::RULES.replace('\n', "\r\n"));
    std::fs::write(&path, text).unwrap();
    let file = LoginFile::read(&path).unwrap();
    assert_eq!(
        file.providers[0].keys_file,
        Some(folder.path().join("keys"))
    );
    assert_eq!(file.fingerprint, parse(fuzzing::RULES).unwrap().fingerprint);
    let wider = parse(&fuzzing::RULES.replace("read:app/", "read:")).unwrap();
    assert_ne!(file.fingerprint, wider.fingerprint);
}

/// The key's modulus starts with a zero byte, and unsupported keys stand before it.
#[tokio::test]
async fn rsa_signatures_are_verified() {
    let login = fuzzing::offline();
    let [rs256, ps256] = [
        include_str!("../../../../tests/fuzz/seeds/login/rs256"),
        include_str!("../../../../tests/fuzz/seeds/login/ps256"),
    ]
    .map(|body| {
        serde_json::from_str::<LoginRequest>(body)
            .unwrap()
            .jwt
            .unwrap()
    });
    let (signed, signature) = (rs256.rsplit_once('.'), ps256.rsplit_once('.'));
    let mixed = format!("{}.{}", signed.unwrap().0, signature.unwrap().1);
    for (jwt, is_valid) in [(rs256, true), (ps256, true), (mixed, false)] {
        let admitted = login.admit(&LoginProof(ProofKind::Machine(jwt)), &[]).await;
        assert_eq!(admitted.is_ok(), is_valid, "{admitted:?}");
    }
}
