//! Tests of what is masked, of what stays readable, and of when all of a value is hidden.

use super::{HIDDEN, HIDDEN_NEW, is_secret, masked_texts};

/// Returns what is shown of two versions. `§` stands for a mask, and `!` for that of a new value.
fn diff(old: &str, new: &str) -> [String; 2] {
    let texts = masked_texts([("app", old.as_bytes()), ("app", new.as_bytes())]);
    let texts = texts.unwrap_or([HIDDEN; 2].map(str::to_owned));
    texts.map(|it| it.replace(HIDDEN, "§").replace(HIDDEN_NEW, "!"))
}

fn shown(text: &str) -> String {
    if is_secret("app", text.as_bytes()) {
        diff("", text)[1].clone()
    } else {
        text.to_owned()
    }
}

/// Checks texts in which each part between `«` and `»` must be masked, and nothing else.
fn assert_masks(texts: &[&str]) {
    let wrong = texts.iter().filter_map(|marked| {
        let outside = Vec::from_iter(marked.split(['«', '»']).step_by(2));
        let actual = shown(&marked.replace(['«', '»'], ""));
        (actual.replace(": §", ":§") != outside.join("§").replace(": §", ":§"))
            .then(|| format!("{marked:?} is shown as {actual:?}"))
    });
    let wrong = Vec::from_iter(wrong);
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn secrets_are_masked_in_xml() {
    assert_masks(&[
        "<db><password>«a»</password><pool>5</pool></db>",
        "<s:Password Type=\"text\">«a»</s:Password>",
        "<password>«<![CDATA[a<b]]>»</password><b/>",
        "<password>«\n  a»\n</password>",
        r#"<property name="password" value=«"a"»/><property name="pool" value="5"/>"#,
        r#"<property name="connection.password">«a»</property>"#,
        r#"<add key="ApiKey" value=«"a"»/>"#,
        r#"<add key="SenderName" value="b"/><add key="MailApiKey" value=«"a"»/>"#,
        r#"<add value=«"a"» key="ApiKey"/>"#,
        r#"<user name="ada" password=«"a b"» roles="admin"/>"#,
        "<name>db.password</name>\n<value>«a»</value>\n<name>pool</name>\n<value>5</value>",
        "<property name=\"password\">\n  <value>«a»</value>\n</property>",
        "<key>Token</key><string>«a»</string>",
    ]);
}

#[test]
fn secrets_are_masked_in_lines_of_settings() {
    assert_masks(&[
        "HOST=db\nDB_PASS=«a»\nPOOL=5\n",
        "HOST=db\r\nMYSQL_PWD=«1234»\r\nPOOL=5\r\n",
        "SECRET_KEY_BASE=«a»\nSTRIPE_KEY=«b»\nAPP_KEY=«base64:c»",
        "STRIPE_KEY=«a»",
        "POOL=5\nDB_PASSWORD=«[a\nb»",
        "export DB_PASSWORD=«a;b \"c»\nPOOL=5",
        "PASSWORD_OLD=«hunter2»",
        "pass = «\"a\"»\nPWD = «b»\npool = 5",
        "tokens = «[\n\"a\",\n]»\npool = 5",
        "password = «\"\"\"\na\"\n\"\"\"»\npool = 5",
        "password = «<<EOT\na\nEOT»\npool = 5",
        "[passwords]«\nada = a»\n[db]\npool = 5",
        "password=«{noop}a»",
        "password=«a\\\nb»\npool=5",
        "password=«${DB:-a}»",
        "db.password «a»\npool 5",
        "port 6379\nrequirepass «a»\nmaxmemory 1gb",
        "ENV DB_PASSWORD «a»",
        "API key: «a»",
        "# «password: a»\n  pool: 5",
        "define('DB_PASSWORD', «'a'»);",
        "$db['password'] = «'a'»;",
        "variable \"db_password\" «{\n  default = \"a\"\n}»",
        "CREATE USER ada IDENTIFIED BY «'a'»;",
        "run --password «a» --token=«b» --pool 5",
        "mysql -h db -p«a» shop",
        "curl \\\r\n  -u «ada:a» \\\r\n  https://db",
        "monitor auth-pass «main hunter2»",
        "gossip = «\"q7Rk2mZx9Lp/A4vBn8TcW+e5Yh==\"»",
        "ada:«$apr1$0123456789$abcdefghij»",
        "bot: «ghp_made_up_for_this_test»",
    ]);
}

#[test]
fn secrets_are_masked_in_addresses() {
    assert_masks(&[
        "Server=db;Uid=app;Pwd=«a;»",
        "AccountName=shop;AccountKey=«a==»",
        "app:«a»@tcp(db:3306)/shop",
        "jdbc:oracle:thin:scott/«a»@db",
        "postgres://app:«a/9+k»@db",
        "https://«a»@host/repo.git",
        "https://npm:«a»@registry",
        "url: redis://u:«my open sesame»@db",
        "url: redis://:«a #b@c d»@db",
        r#"{"a": "redis://u:«b c»@db", "d": "e f@g.org"}"#,
        "url: redis://u:«secret»@db:1/b?c=d",
        r#"{"a": "redis://:«p@s/s:#?»@db", "b": "c@d.org"}"#,
        "a: [redis://:«b,c»@db]",
        "a: amqp://me@x.org:«b»@mq",
        r#"{"a":"https://db/?token=«b»","c":1}"#,
        "chat: https://«hooks.chat.example/T0/a»",
    ]);
}

#[test]
fn secrets_are_masked_in_yaml_and_json() {
    assert_masks(&[
        "Authorization: «Bearer a»",
        "env:\n- DB_PASS=«a»\n- MODE=b",
        "secret_key_base: «a»\nsigning_key: «b»\nwebhook_url: «c»\nsalt: «d»\npool: 5",
        r#"{"auth":«"dTpodW50"»,"key":"app"}"#,
        r#"{"host":"db","password":«"a\"b"»,"pool":4}"#,
        r#"{"host": "db", "password": «"a»"#,
        r#"{"password":«",a"»,"pool":4}"#,
        "{\n  \"password\": «\"a\"»,\n  \"pool\": 4\n}",
        r#"{"tokens": «{"abc": ["d"]}» , "é": 1}"#,
        r#"{"a": "{\"token\": «\"b\"}»", "c": 1}"#,
        "\u{feff}é: ü\r\npassword: «'a'»\r\n\r\nb: 1\r\n",
        "db_pass: «!vault &a b # was c»\nd: 1 # Size",
        "password: «| # a\n  b\n\n  c»\n\nd: 1",
        "a:\n  password:«\n    \"b\n    c\"»\n  d: 1",
        "credentials:«\n  user: a\n# b\n  c: d»\n# Size\ne: 1",
        "passwords:«\n- a\n- b»\nc: 1",
        "a:\n- token: «b»\n- c: 1\n  token:\n---\nsecret: «d»",
        "a: {token: «b», c: [d]} # «e»",
        "? password\n: «a»",
        "a: [--password, «b», c]",
        "env:\n- value: «a»\n  name: DB_PASSWORD\n- name: MODE\n  value: b",
        r#"[{"name":"DB_PASSWORD","value":«"a"»},{"name":"MODE","value":"b"}]"#,
        "auth:\n  user: ada\n  password: «a»",
    ]);
}

#[test]
fn doubtful_parts_are_masked_only_beside_a_secret() {
    for text in [
        "# «a was the password»",
        "# «db_pass:»\n#   «a»",
        "password_hint: «my cat»",
        "secretName: «db»",
        "key: «Swordfish»",
        "license: «q7Rk2mZx9LpA4vBn8TcW»",
        "a: u:«b»@db",
        "a: u:«b c»@tcp(db)",
        "a: redis://u:«1 b»@db",
        "note: «swordfish is the password»",
        "note: «|\n  swordfish\n  opens all, says the password list»",
        "notes:\n- «swordfish is the password»",
        r#"{"note": «"swordfish is the password"», "pool": 5}"#,
        "token: «482913»",
        "credentials:«\n  code: 4711»",
    ] {
        let plain = text.replace(['«', '»'], "");
        assert_masks(&[&plain, &format!("{text}\npw: «z»")]);
    }
}

#[test]
fn harmless_settings_stay_readable_also_beside_a_secret() {
    for text in [
        "max_tokens: 4096\ntoken_ttl: 15m\npass: true\ntokenizer: bpe",
        r#"{"password":"","token":7,"usePassword":true,"secret":null}"#,
        "password: ${DB}\ntoken: \"{{ vault.token }}\"\nsecret: $APP_SECRET",
        "https://db:8443/users\nssh://git@host:22/repository\nmailto:ada1@example.org",
        "image: app:1.2@sha256:0a1b2c3d4e5f6a7b8c9d0a1b2c3d4e5f",
        r#"{"url": "http://db:80", "owner": "Ada ada@example.org"}"#,
        "sort_key: created_at\nkey: app\nauth: oauth2",
        "proxy_pass http://web;\nfastcgi_pass 127.0.0.1:9000;",
        "-----BEGIN CERTIFICATE-----",
        "kind: SecretStore\nname: Secret",
    ] {
        assert_masks(&[text, &format!("{text}\npw: «z»")]);
    }
    assert_masks(&[
        "volumes:\n- secret: {secretName: db}\nimagePullSecrets:\n- name: a",
        "env:\n- name: DB_PASSWORD\n  valueFrom: {secretKeyRef: {name: db, key: a}}",
        "token_url: https://a/b\nssl_key: /etc/ssl/app.key",
        "https://db:8443/users/ada@example.org",
        "client_id: q7Rk2mZx9LpA4vBn8TcWe5Yh\nintegrity: q7Rk2mZx9LpA4vBn8TcWe5Yh",
        "echo \"$DB_TOKEN\" | login",
        r#"{"required":["password","email"],"title":"Change your password today"}"#,
    ]);
}

#[test]
fn all_is_hidden_if_a_secret_may_stand_elsewhere() {
    for text in [
        "kind: Secret\ndata: {a: b}",
        r#"{"items":["{\"kind\":\"Secret\"}"]}"#,
        "a: 1\npem: |\n  -----BEGIN PRIVATE KEY-----",
        r#"{"kty":"oct","k":"a"}"#,
        r#"{"pass\u0077ord": "a"}"#,
        "env: [DB_PASSWORD=hunter2]\ntest: ping -phunter2",
        "password: ${DB:-hunter2}\ntest: ping -phunter2",
        "# The default is swordfish.\npassword: swordfish",
        "run: ping -ptest\npassword: test",
        "a: &a b\npassword: *a",
        "password=a\0",
    ] {
        assert_eq!(shown(text), "§", "{text}");
    }
    assert_masks(&["image: app:latest\npassword: «test»"]);
}

#[test]
fn a_secret_is_found_in_other_encodings() {
    let utf16 = "\u{feff}DB_PASS=a"
        .encode_utf16()
        .flat_map(u16::to_le_bytes);
    for value in [
        &Vec::from_iter(utf16)[..],
        b"password=\xe4",
        b"k8s\0\x12\x06Secret\x12\xff",
    ] {
        assert!(is_secret("app", value), "{value:?}");
        assert_eq!(masked_texts([("app", b""), ("app", value)]), None);
    }
    assert!(!is_secret("app", b"\xffpw=\xfe"));
}

#[test]
fn a_name_hides_a_value_by_whole_words() {
    let names = "db/password PGPASSWORD DB_PASS DBPass rootpw passwordhash api-key clientSecret2 \
        tokens/ci secret_key.pem secrets/app.yaml staging/STRIPE_KEY staging/ENCRYPTION_KEY tls.key";
    for name in names.split(' ') {
        assert!(is_secret(name, b""), "{name}");
        assert_eq!(masked_texts([("app", b"1"), (name, b"a: 1")]), None);
    }
    for name in "tokenizer/model secretary bypass passenger db/pool key my-key SORT_KEY".split(' ')
    {
        assert!(!is_secret(name, b"value1"), "{name}");
    }
    assert!(is_secret("mail_key", b"q7Rk2mZx9LpA4vBn"));
}

#[test]
fn a_diff_tells_which_secret_changed() {
    for (old, new, expected) in [
        ("pool: 1\npw: a", "pool: 2\npw: \"a\"", "pool: 2\npw: §"),
        ("PW=a #b\nA=1", "PW=a #c\nA=2", "PW=!\nA=2"),
        (
            "[{pw: x}, {pw: y}]",
            "[{pw: y}, {pw: x}]",
            "[{pw: !}, {pw: !}]",
        ),
        ("[{pw: x}]", "[{pw: y}, {pw: x}]", "[{pw: !}, {pw: §}]"),
        (
            "pw: x\npw: y",
            "pw: y\npw: y\ntoken: z",
            "pw: §\npw: !\ntoken: !",
        ),
        ("tokens: [x]", "tokens: [x, y, z]", "tokens: !"),
        ("redis://:x@db", "redis://:longer@db", "redis://:!@db"),
        ("a: 1", "a: 1\npw: x", "a: 1\npw: !"),
        ("", "a: 1\npw: x", "a: 1\npw: §"),
    ] {
        assert_eq!(diff(old, new)[1], expected);
    }
}

#[test]
fn a_diff_hides_both_sides_if_one_could_give_the_other_away() {
    for (one, other) in [
        ("password: hunter2", "pasword: hunter2"),
        ("password: hunter2", "hunter2"),
        ("password: hunter2", "kind: Secret\na: b"),
        ("credentials: {a: hunter2}", "login: {a: hunter2}"),
    ] {
        assert_eq!(diff(one, other), ["§", "§"], "{other}");
        assert_eq!(diff(other, one), ["§", "§"], "{other}");
    }
}

/// With quadratic time, each of these texts would be read thousands of times.
#[test]
fn a_large_value_is_read_only_a_few_times() {
    let large = |part: &str| part.repeat((128 << 10) / part.len());
    for part in ["pw=a ", "secret:[", "<token> ", "a:b@", "$2", "://", "pw,"] {
        let text = format!("{}\npw=a", large(part));
        assert!(is_secret("app", text.as_bytes()), "{part}");
    }
    for part in [
        r#"{"key":"a","max_tokens":5},"#,
        "ada@example.org,",
        "http://a/b,",
        " #fff",
        "\n",
    ] {
        assert!(!is_secret("app", large(part).as_bytes()), "{part}");
    }
}

/// A language model wrote these snippets without seeing the rule. All their secrets are made up.
#[test]
fn the_secrets_of_ordinary_files_are_hidden_and_harmless_files_are_readable() {
    let snippets: Vec<(String, String, Option<String>)> =
        serde_json::from_str(include_str!("snippets.json")).unwrap();
    assert_eq!(snippets.len(), 80);
    let mut partly_masked = Vec::new();
    for (key, value, secret) in &snippets {
        let is_masked = is_secret(key, value.as_bytes());
        let texts = masked_texts([(key, b""), (key, value.as_bytes())]);
        if let Some(secret) = secret {
            assert!(
                is_masked && texts.is_none_or(|it| !it[1].contains(secret)),
                "{key}"
            );
        } else if is_masked {
            assert!(texts.is_some(), "{key} is hidden whole");
            partly_masked.push(key);
        }
    }
    assert!(partly_masked.len() <= 6, "{partly_masked:?}");
}

struct SeededRandom(u64);

impl SeededRandom {
    fn below(&mut self, limit: usize) -> usize {
        self.0 = self
            .0
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1);
        (self.0 >> 33) as usize % limit
    }
}

/// Writes fields whose secrets all have a `Z`, which nothing else has.
fn planted(random: &mut SeededRandom) -> String {
    const FIELDS: [&str; 34] = [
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
        "export N=S S",
        "N=S\\\nS",
        "N = \"\"\"\nS\n\"\"\"",
        "N = [\n\"S]\",\n'S',\n]",
        "N = <<EOT\nS\nEOT",
        "<N>S</N>",
        "<K name=\"N\" value=\"S\"/>",
        "<K><name>N</name><value>S</value></K>",
        "K=Host=db;N=S;",
        "define('N', 'S');",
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
    for seed in 1..1_500 {
        let mut random = SeededRandom(seed);
        let (old, new) = (planted(&mut random), planted(&mut random));
        let (value, found) = (shown(&old), diff(&old, &new).concat());
        assert!(!value.contains('Z'), "seed {seed}\n{old}\n{value}");
        assert!(!found.contains('Z'), "seed {seed}\n{old}\n{new}\n{found}");
        partly_shown += usize::from(value != "§");
        // Any text must be masked without a panic.
        let cut = old.floor_char_boundary(random.below(old.len()));
        let stray = ["", "\r", "\t", "é", "\"", "#", "- ", "\\é", "@", "<"][random.below(10)];
        diff(&old[..cut], &[&old[..cut], stray, &old[cut..]].concat());
    }
    assert!(partly_shown > 1_000, "{partly_shown}");
}
