//! Standard output and exit codes of the commands that work on folders, and the files of a mirror.

use std::fs;
use std::path::Path;

use conclave_tests::Cluster;
use serde_json::json;

use crate::commands::Printed::{self, Exact, Json, Numbers, Prose};
use crate::commands::Shell;
use crate::recording::RecordedFacts;

const FILES: [(&str, &str); 13] = [
    ("shop/db/host", "east"),
    ("shop/limits.conf", "pool = small\nwait = long\n"),
    ("shop/.git/HEAD", "left out"),
    ("next/limits.conf", "pool = large\nwait = long\n"),
    ("next/colour", "green"),
    ("edited/host", "east\n"),
    ("empty.json", "{}"),
    ("cut.json", r#"{"a": "#),
    (
        "a.json",
        r#"{"db": {"port": 5432, "ratio": 1.10, "url": "a//b"}, "list": [1, "x"], "none": null}"#,
    ),
    ("a.toml", "on = true\n[db]\nhosts = [\"a\", \"b\"]\n"),
    (
        "a.env",
        "# comment\nexport A=1\nB=\"two words\" # comment\nC='$A'\nTF_VAR_region=eu\n",
    ),
    ("quoted.ini", "[Db]\nHost = \"east\"\nport = 5432\n"),
    ("plain.properties", "# comment\nhost=east\ndb.port=5432\n"),
];

/// `ls` and `env` show the names and the values that each kind of source gives.
const SOURCES: &[(&str, Printed)] = &[
    ("apply a.json json", Numbers),
    ("env json", Exact),
    ("apply a.toml toml --json", Json),
    ("env toml", Exact),
    ("apply a.env dotenv", Numbers),
    ("env dotenv", Exact),
    ("apply quoted.ini ini", Numbers),
    ("env ini", Exact),
    ("apply plain.properties properties", Numbers),
    ("env properties", Exact),
    ("apply a.env other --format json", Exact),
    ("apply a.env other --format unknown", Exact),
    ("apply cut.json other", Exact),
    ("apply absent other", Exact),
    ("apply empty.json json --prune", Exact),
    ("apply shop prod --dry-run", Exact),
    ("apply shop prod --client ada --id first", Numbers),
    ("apply shop prod --client ada --id first", Numbers),
    ("apply shop prod --client ada --id first --json", Json),
    ("apply shop prod", Numbers),
    ("ls -r", Exact),
];

/// `prod/` had no keys at revision `{empty}`, and equals `shop` since revision `{good}`.
const CHANGES: &[(&str, Printed)] = &[
    ("backup --from {http} --out saved", Prose),
    ("export prod/ --backup saved", Json),
    ("apply exported again --source-folder prod", Numbers),
    ("apply exported elsewhere", Exact),
    ("diff prod --source shop", Exact),
    ("diff prod --source next", Numbers),
    ("apply next prod --prune --client bob", Numbers),
    ("history --prefix prod", Numbers),
    ("history --prefix prod --json", Json),
    ("diff prod --from {good}", Numbers),
    ("diff prod --from {empty} --to {good} --json", Json),
    ("diff prod --from yesterday", Exact),
    ("ls prod/ -r --revision {good}", Exact),
    ("export prod/ --revision {good}", Json),
    ("rollback --revision {good}", Exact),
    ("put prod/running 1 --ttl 1h", Numbers),
    ("rollback prod --to {good} --dry-run", Numbers),
    ("rollback prod --to {good} --dry-run --json", Json),
    ("rollback prod --to {good} --id back", Numbers),
    ("rollback prod --to {good} --id back", Numbers),
    ("rollback prod --to {good}", Numbers),
    ("rollback prod", Exact),
    ("del prod/running", Numbers),
    ("cp -r prod test --id copy", Numbers),
    ("cp -r prod test --id copy", Numbers),
    ("cp -r prod prod/inner", Exact),
    ("cp -r absent other", Exact),
    ("mv -r test staging --id move", Numbers),
    ("mv -r test staging --id move", Numbers),
    ("diff prod --with staging", Exact),
    ("cp json/db/url staging/db/host", Exact),
    ("cp json/db/url staging/db/host --force", Numbers),
    ("mv staging/db/host staging/host --json", Json),
    ("diff prod --with staging", Numbers),
    ("apply next staging --prune --parts", Numbers),
];

const READERS: &[(&str, Printed)] = &[
    ("mirror prod live --once", Numbers),
    ("mirror prod run --once -- cat run/current/db/host", Numbers),
    ("mirror prod failing --stop -- false", Numbers),
    ("mirror prod live --mode 9", Exact),
    ("env prod staging", Exact),
    ("env prod -- printenv DB_HOST", Exact),
    ("env prod -- ./absent", Exact),
    ("env absent", Exact),
    ("env absent --allow-empty", Exact),
    ("put risky/node_options x", Numbers),
    ("env risky", Exact),
    ("env risky --allow NODE_OPTIONS --override", Exact),
];

/// These are often slips, and may get a warning. Scripts can still rely on their results.
const DOUBTFUL: &[(&str, Printed)] = &[
    ("env dotenv -- printenv TF_VAR_REGION", Exact),
    ("env dotenv -- printenv TF_VAR_region", Exact),
    ("apply edited edited", Numbers),
    ("env edited --override", Exact),
    ("env edited --override -- printenv HOST", Exact),
    ("mirror absent first --once", Numbers),
    ("mirror staging emptied --once", Numbers),
    ("rollback staging --to {empty}", Numbers),
    ("rollback staging --to {empty} --allow-empty", Numbers),
    ("ls staging/ -r", Exact),
    ("mirror staging emptied --once", Numbers),
    ("rollback absent --to {empty}", Numbers),
];

/// The flags and refusals that prevent such slips.
const SAFEGUARDS: &[(&str, Printed)] = &[
    ("env dotenv --keep-case", Exact),
    ("env edited --override --trim", Exact),
    ("rollback prod --to {empty} --non-empty", Exact),
    ("rollback prod --to {good} --non-empty", Numbers),
    ("mirror prod kept --once", Numbers),
    ("mirror absent kept --once", Numbers),
    ("mirror prod replaced --once", Numbers),
    ("mirror absent replaced --once --allow-empty", Numbers),
    ("apply next prod --id first", Exact),
    ("rollback prod --to {empty} --id back", Exact),
    ("cp -r prod other --id copy", Exact),
    ("mv -r prod other --id move", Exact),
];

/// Runs every command against a new node.
pub(crate) async fn facts() -> RecordedFacts {
    let cluster = Cluster::single().await;
    let (node, folder) = (&cluster[0], cluster.folder());
    for (name, text) in FILES {
        let path = folder.join(name);
        fs::create_dir_all(path.with_file_name("")).expect("a folder");
        fs::write(path, text).expect("a file");
    }
    let mut shell = Shell::new(folder, node);
    shell.address = Some(node.http_address());
    let empty = node.put("/api/keys/a", "1").await.json()["revision"].to_string();
    shell.record(SOURCES).await;
    let host = node.get("/api/keys/prod/db/host?format=json").await.json();
    let good = host["mod_revision"].to_string();
    shell.names.extend([("{empty}", empty), ("{good}", good)]);
    let exported = shell.run("export prod/").await.stdout;
    fs::write(folder.join("exported"), exported).expect("a file");
    for lines in [CHANGES, READERS, DOUBTFUL, SAFEGUARDS] {
        shell.record(lines).await;
    }
    for mirror in ["live", "first", "emptied", "kept", "replaced"] {
        let files = files_in(&folder.join(mirror).join("current"));
        let at = format!("the mirror `{mirror}`");
        shell.facts.insert(at, json!({"files": files}));
    }
    shell.facts
}

/// Returns names and contents as one text, so that a further file is a difference too.
fn files_in(path: &Path) -> String {
    if path.is_file() {
        return fs::read_to_string(path).expect("a text");
    }
    let entries = fs::read_dir(path).expect("a directory").flatten();
    let mut files: Vec<_> = entries
        .map(|it| format!("{}({})", it.file_name().display(), files_in(&it.path())))
        .collect();
    files.sort();
    files.join(" ")
}
