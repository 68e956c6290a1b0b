//! Tests of what is masked in a file, and of when all of it stays hidden.

use conclave_shared::plan::PlanValue;

use super::super::{
    comparison::ValueComparison,
    diff::tests::DiffRng,
    secret::{is_secret, masked},
};

fn shown(text: &str) -> String {
    masked("app", text.as_bytes()).unwrap_or_else(|| panic!("not secret: {text}"))
}

fn diff(old: &str, new: &str) -> ValueComparison {
    let [old, new] = [old, new].map(|text| PlanValue {
        bytes: text.into(),
        ..PlanValue::default()
    });
    ValueComparison::masked(Some("app"), Some(&old), Some(&new))
}

#[test]
fn likely_secrets_beside_a_password_are_masked_too() {
    let text = "password: hunter2\nslack_webhook: https://chat.example/T0/Xy12\nsalt: 9fA3c1\n\
        jwt_key: correcthorsebattery\npool: 5";
    assert_eq!(
        shown(text).replace("(hidden)", "§"),
        "password: §\nslack_webhook: §\nsalt: §\njwt_key: §\npool: 5"
    );
}

#[test]
fn a_short_password_within_another_word_is_not_a_repetition() {
    assert!(shown("image: app:latest\npassword: test").contains("app:latest"));
    for command in ["ping -ptest", "login test", "a-test"] {
        assert!(!shown(&format!("run: {command}\npassword: test")).contains("test"));
    }
}

/// Texts, each with what is shown of it. `§` stands for a mask.
const MASKED_TEXTS: &[(&str, &str)] = &[
    (
        r#"{"host":"db","password":"a\"b","pool":4}"#,
        r#"{"host":"db","password":§,"pool":4}"#,
    ),
    (
        "{\n\t\"pass\\u0077ord\": \"\\ud83d\\udd11\"\n}",
        "{\n\t\"pass\\u0077ord\": §\n}",
    ),
    (
        r#"{"tokens": {"abc": ["d"]} , "é": 1}"#,
        r#"{"tokens": § , "é": 1}"#,
    ),
    (
        "\u{feff}é: ü\r\npassword: 'a'\r\n\r\nb: 1\r\n",
        "é: ü\r\npassword: §\r\n\r\nb: 1\r\n",
    ),
    (
        "db_pass: !vault &a b # was c\nd: 1 # Size",
        "db_pass: §\nd: 1 # Size",
    ),
    ("password: | # a\n  b\n\n  c\n\nd: 1", "password: §\n\nd: 1"),
    ("password: a\n  b\nc: 1", "password: §\nc: 1"),
    (
        "a:\n  password:\n    \"b\n    c\"\n  d: 1",
        "a:\n  password: §\n  d: 1",
    ),
    (
        "credentials:\n  user: a\n  b:\n  # c\nd: 1",
        "credentials: §\nd: 1",
    ),
    ("passwords:\n- a\n- b\nc: 1", "passwords: §\nc: 1"),
    (
        "a:\n- token: b\n- c: 1\n  token:\n---\nsecret: d",
        "a:\n- token: §\n- c: 1\n  token:\n---\nsecret: §",
    ),
    ("a: {token: b, c: [d]} # e", "a: {token: §, c: [d]} # §"),
    (
        "password: a\nusePassword: true",
        "password: §\nusePassword: §",
    ),
    ("# The password was a\npassword: b", "# §\npassword: §"),
    (
        "a: &a {b: 1}\nc: *a\ntoken: d",
        "a: &a {b: 1}\nc: *a\ntoken: §",
    ),
    (
        "url: postgres://app:secret@db/shop",
        "url: postgres://app:§@db/shop",
    ),
    (
        r#"{"a": "redis://:p@s/s:#?@db"}"#,
        r#"{"a": "redis://:§@db"}"#,
    ),
    (r#"{"a": "redis://u:p\u0073@db"}"#, r#"{"a": §}"#),
    ("a: amqp://me@x.org:b@mq", "a: amqp://§@mq"),
    (
        "a: u:b@tcp(db)/c\nd: https://e@git\npw: f",
        "a: u:§@tcp(db)/c\nd: https://§@git\npw: §",
    ),
    (
        "a: http://db:80/b\nc: d@e.org\npw: f",
        "a: http://db:80/b\nc: d@e.org\npw: §",
    ),
    (
        "a: {key: db password, value: b}\npw: c",
        "a: {key: §, value: §}\npw: §",
    ),
    (
        "a: 'to: u:b@db c@sha256:1'\npw: d",
        "a: 'to: u:§@db c@sha256:1'\npw: §",
    ),
    (
        "a: Server=tcp:db;Password=b@c\nd: db:1 --pw e@f",
        "a: §\nd: §",
    ),
    (
        "a: redis://u:secret@db:1/b?c=d",
        "a: redis://u:§@db:1/b?c=d",
    ),
    (
        "pw: a\nauth: dTpodW50\nkey: app\nb: [APP_KEY=base64:c]",
        "pw: §\nauth: §\nkey: app\nb: [§]",
    ),
    (
        "#  - secretName: a\n# db_pass:\n#   b\npassword: c",
        "# §\npassword: §",
    ),
    (
        "existingSecret: shop\na: http://shop-${B:c}/d",
        "existingSecret: §\na: http://shop-${B:c}/d",
    ),
    ("env:\n- API_KEY=a\n- MODE=b", "env:\n- §\n- MODE=b"),
    (
        "a: [--password, b, c, --pw d]\npw: e",
        "a: [--password, §, c, §]\npw: §",
    ),
    (
        r#"{"a": "{\"token\": \"b\"}", "c": 1}"#,
        r#"{"a": §, "c": 1}"#,
    ),
    (
        "env:\n- value: a\n  name: DB_PASSWORD\n- name: MODE\n  value: b",
        "env:\n- value: §\n  name: DB_PASSWORD\n- name: MODE\n  value: b",
    ),
];

#[test]
fn a_password_hides_only_itself() {
    for &(text, expected) in MASKED_TEXTS {
        assert_eq!(shown(text).replace("(hidden)", "§"), expected);
    }
}

#[test]
fn all_is_hidden_if_a_secret_may_stand_elsewhere() {
    for text in [
        "kind: Secret\ndata: {a: b}",
        "a: 1\npem: |\n  -----BEGIN PRIVATE KEY-----",
        "a: 1\n# password: b",
        "# db_pass: a\npassword: b",
        "env: [DB_PASSWORD=hunter2]\ntest: ping -phunter2",
        "password: ${DB:-hunter2}\ntest: ping -phunter2\npw: a",
        "a: 1 # was redis://:b@db",
        "# The default is swordfish.\npassword: swordfish",
        "a: hunter2\npassword: hunter2",
        "a: &a b\npassword: *a",
        "password: &a b\nc: *a",
        "a: &a {password: b}\nc:\n  <<: *a",
        "a: &a password\n*a : b\ntoken: c",
        "- password: a",
        "password: a\n---\ntext",
        "HOST=db\nPASSWORD=a",
        "PASSWORD=a: b",
        "redis://:a@db: 1",
        "a: [redis://:b,c@db]",
        "a: {password:b}",
        "? password\n: a\ntoken: b",
        "password: a\nb: {{ .C }}",
        "password: a\n b: c",
        r#"{"password": "a",}"#,
        r#"{"host": "db", "password": "a"#,
    ] {
        assert_eq!(shown(text), "(hidden)", "{text}");
    }
    for name in ["db/password", "secrets/app.yaml", "app.properties"] {
        assert_eq!(masked(name, b"a: 1\npassword: b").unwrap(), "(hidden)");
    }
}

#[test]
fn settings_about_secrets_are_no_secret() {
    for text in [
        "max_tokens: 4096\ntoken_url: https://a/b\npass: true",
        "volumes:\n- secret: {secretName: db}\nimagePullSecrets:\n- name: a",
        "env:\n- name: DB_PASSWORD\n  valueFrom: {secretKeyRef: {name: db, key: a}}",
    ] {
        assert!(!is_secret("app", text.as_bytes()), "{text}");
    }
}

#[test]
fn a_diff_tells_which_secret_changed() {
    let found = diff("pool: 1\npassword: a", "pool: 2\npassword: \"a\"");
    assert_eq!(
        [found.old, found.new],
        ["pool: 1\npassword: (hidden)", "pool: 2\npassword: (hidden)"]
    );
    for (old, new, expected) in [
        (
            "a: {pw: x}\nb: {pw: y}",
            "a: {pw: y}\nb: {pw: y}",
            "a: {pw: !}\nb: {pw: §}",
        ),
        (
            "a: [{pw: x}, {pw: y}]",
            "a: [{pw: y}, {pw: y}]",
            "a: [{pw: !}, {pw: §}]",
        ),
        (
            "a: [{pw: x}]",
            "a: [{pw: y}, {pw: x}]",
            "a: [{pw: !}, {pw: §}]",
        ),
        ("tokens: [x]", "tokens: [x, y, z]", "tokens: !"),
        (
            "a: redis://:x@db",
            "a: redis://:longer@db",
            "a: redis://:!@db",
        ),
        ("a: 1", "a: 1\npw: x", "a: 1\npw: !"),
        ("", "a: 1\npw: x", "a: 1\npw: §"),
    ] {
        let new = diff(old, new).new.replace("(hidden, new value)", "!");
        assert_eq!(new.replace("(hidden)", "§"), expected);
    }
    assert!(diff("pw: a # b", "pw: a # c").notes[0].contains("not shown"));
}

#[test]
fn a_diff_hides_both_sides_if_one_could_give_the_other_away() {
    for other in [
        "pasword: hunter2",
        "hunter2",
        "password: [hunter2",
        "kind: Secret\na: b",
    ] {
        for found in [
            diff("password: hunter2", other),
            diff(other, "password: hunter2"),
        ] {
            assert_eq!(
                [found.old, found.new],
                ["(hidden)", "(hidden, new value)"],
                "{other}"
            );
        }
    }
    assert_eq!(
        diff("credentials: {a: hunter2}", "login: {a: hunter2}").old,
        "(hidden)"
    );
}

/// Writes fields whose secrets all have a `Z`, which nothing else has.
fn planted(random: &mut DiffRng) -> String {
    const FIELDS: [&str; 24] = [
        "N: S",
        "N: \"S\\n\\\"S\"",
        "'N': 'S\n  S'",
        "N: S\n  S",
        "N: |\n  S\n\n  # S",
        "N: >- # S\n  S",
        "N: !tag S # S",
        "N:\n  S: S\n  # S",
        "N:\n- S\n- b: [S]",
        "N: [S, {S: S},\n  S]",
        "K: {N: S, b: é}",
        "K: [{N: [S]}, N: S]",
        "K: {N: S, # S\n  b: 1}",
        "K: redis://u:S@db",
        "K: \"a://u:S/S@S@db, b://u:S@db\"",
        "K: |\n  b\n  N=S",
        "K: '{\"N\": \"S\"}'",
        "K:\n- N=S\n- --N\n- S",
        "K:\n- name: N\n  value: S",
        "K: &K S\nN: *K",
        "# N: S",
        "K: é # Fine",
        "K: |\n  text\n",
        "K:",
    ];
    const NAMES: [&str; 5] = ["password", "DB_PASS", "api-key", "clientSecret", "tokens"];
    let mut text = "token: Z\n".to_owned();
    for at in 0..=random.below(4) {
        let field = FIELDS[random.below(FIELDS.len())]
            .replace('S', &format!("Z{}Z", random.below(1000)))
            .replace('K', &format!("k{at}"))
            .replace('N', NAMES[random.below(NAMES.len())]);
        text += &match random.below(4) {
            0 => format!("in{at}:\n  {}\n", field.replace('\n', "\n  ")),
            1 => format!("in{at}:\n- {}\n", field.replace('\n', "\n  ")),
            _ => field + "\n",
        };
    }
    text.replace('\n', ["\n", "\r\n"][random.below(2)])
}

#[test]
fn no_planted_secret_shows_in_a_value_or_a_diff() {
    let mut partly_shown = 0;
    for seed in 1..1_500_u64 {
        let mut random = DiffRng(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15));
        let (old, new) = (planted(&mut random), planted(&mut random));
        let (value, found) = (shown(&old), diff(&old, &new));
        assert!(!value.contains('Z'), "{old}\n{value}");
        assert!(
            !format!("{found:?}").contains('Z'),
            "{old}\n{new}\n{found:?}"
        );
        partly_shown += usize::from(value != "(hidden)");
        // Any text must be masked without a panic.
        let cut = old.floor_char_boundary(random.below(old.len()));
        let stray = ["", "\r", "\t", "é", "\"", "#", "- ", "\u{feff}"][random.below(8)];
        drop(diff(
            &old[..cut],
            &[&old[..cut], stray, &old[cut..]].concat(),
        ));
    }
    assert!(partly_shown > 1_000, "{partly_shown}");
}
