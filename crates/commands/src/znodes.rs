//! `ls`, `get`, `set`, `create` and `rm`.
use crate::failure::Failure;
use crate::output::{Output, counted, note, put_bytes, warn};
use crate::progress::Progress;
use crate::target::Context;
use crate::terminal::Confirmation;
use crate::{acl, kafka_znodes, time};
use bytes::Bytes;
use client::zookeeper::{Kind, NewZnode, ZooKeeper, child_of};
use jute::{Acl, Stat};
use serde_json::{Value, json};
use std::ffi::OsString;
use std::io::Read as _;

/// The maximum data read from standard input. Servers accept one megabyte by default.
const DATA_BYTES_MAX: u64 = 100 << 20;
/// The number of znodes queried or deleted between two progress updates.
const CHUNK_ZNODES: usize = 1024;
/// How often a recursive deletion lists the subtree while clients create znodes in it.
const DELETION_ROUNDS_MAX: usize = 100;

/// Reads a path. A slash at its end, as completion leaves one, means nothing.
pub(crate) fn parse_path(text: &str) -> Result<String, &'static str> {
    let path = parse_new_path(text)?;
    Ok(path.strip_suffix('/').filter(|rest| !rest.is_empty()).unwrap_or(&path).to_owned())
}

fn parse_new_path(text: &str) -> Result<String, &'static str> {
    let names = text
        .strip_prefix('/')
        .ok_or("a znode path must start with /; for topics, see `zoolog topic --help`")?;
    match names.split_terminator('/').any(|name| matches!(name, "" | "." | "..")) {
        true => Err("a path component cannot be empty, . or .."),
        false => Ok(text.to_owned()),
    }
}

/// The arguments of `ls`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Ls {
    /// The znode
    #[arg(default_value = "/", value_parser = parse_path)]
    pub(crate) path: String,
    /// Lists the paths of all descendants
    #[arg(short, short_alias = 'R', long)]
    pub(crate) recursive: bool,
    /// Includes size, version, time and owner
    #[arg(short, long)]
    pub(crate) long: bool,
    /// Reads the state at a zxid or time, such as '10m ago'
    #[arg(long, value_name = "POINT", allow_hyphen_values = true, value_parser = crate::history::parse_point)]
    at: Option<crate::history::PointArgument>,
}

impl Ls {
    pub(crate) async fn run(self, context: &mut Context, out: &mut Output) -> Result<(), Failure> {
        if let Some(at) = self.at {
            return crate::history::ls(&self, at, context, out).await;
        }
        let session = context.zookeeper().await?;
        let (paths, closed) = below(session, &self.path, self.recursive).await?;
        let cut = if self.recursive { 0 } else { child_of(&self.path, "").len() };
        if self.long {
            let stats = session.stats(&paths).await?;
            let mut rows = Vec::new();
            for (path, stat) in paths.iter().zip(stats) {
                match stat {
                    Ok(stat) => rows.push(row(&path[cut..], Some(&stat))),
                    Err(error) if error.is_missing() => {}
                    Err(_) => rows.push(row(&path[cut..], None)),
                }
            }
            out.show(&rows.into())?;
        } else if out.is_json {
            out.json(&paths.iter().map(|path| &path[cut..]).collect())?;
        } else {
            paths.iter().try_for_each(|path| out.line(&[&path.as_bytes()[cut..]]))?;
        }
        out.flush()?;
        closed.iter().for_each(|error| note(&error.to_string()));
        if closed.is_empty() { Ok(()) } else { Err(Failure::Reported(1)) }
    }
}

/// The paths below a znode, parents before children, and the errors for those that could not be listed.
async fn below(
    session: &mut ZooKeeper,
    root: &str,
    is_deep: bool,
) -> Result<(Vec<String>, Vec<client::Error>), Failure> {
    let (mut paths, mut closed, mut seen) = (vec![root.to_owned()], Vec::new(), 0);
    let mut progress = Progress::new(true);
    while seen < paths.len() && (is_deep || seen == 0) {
        let chunk = paths[seen..paths.len().min(seen + CHUNK_ZNODES)].to_vec();
        for (parent, listed) in chunk.iter().zip(session.children(&chunk).await?) {
            match listed {
                Ok((names, _)) => paths.extend(names.iter().map(|name| child_of(parent, name))),
                Err(error) if seen == 0 => return Err(error.into()),
                Err(error) if error.is_missing() => {}
                Err(error) => closed.push(error),
            }
        }
        seen += chunk.len();
        progress.show(|| format!("found {} znodes", paths.len()));
    }
    paths.swap_remove(0);
    paths.sort_unstable_by(|one, other| one.split('/').cmp(other.split('/')));
    Ok((paths, closed))
}

pub(crate) fn row(name: &str, stat: Option<&Stat>) -> Value {
    json!({
        "name": name,
        "bytes": stat.map(|it| it.data_length),
        "children": stat.map(|it| it.num_children),
        "version": stat.map(|it| it.version),
        "changed": stat.map(|it| time::format(it.mtime)),
        "owner": stat.and_then(owner),
    })
}

/// The session of an ephemeral znode, as text: its number is too large for many readers of JSON.
fn owner(stat: &Stat) -> Option<String> {
    (stat.ephemeral_owner != 0).then(|| format!("{:#x}", stat.ephemeral_owner))
}

/// The arguments of `get`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Get {
    /// The znode
    #[arg(value_parser = parse_path)]
    path: String,
    /// Prints the stat and ACL instead of the data
    #[arg(short, long)]
    stat: bool,
    /// Prints the raw bytes without a trailing newline
    #[arg(long, conflicts_with = "stat")]
    raw: bool,
    /// Reads the state at a zxid or time, such as '10m ago'
    #[arg(long, value_name = "POINT", allow_hyphen_values = true, value_parser = crate::history::parse_point)]
    at: Option<crate::history::PointArgument>,
}

impl Get {
    pub(crate) async fn run(self, context: &mut Context, out: &mut Output) -> Result<(), Failure> {
        let ((data, stat), past_acl) = match self.at {
            Some(at) => crate::history::get(context, &self.path, at)
                .await
                .map(|it| ((it.data, it.stat), Some(it.acl)))?,
            None => (context.zookeeper().await?.get(&self.path).await?, None),
        };
        if !self.stat && !out.is_json {
            let data = data.unwrap_or_default();
            return if self.raw || data.ends_with(b"\n") { out.data(&data) } else { out.line(&[&data]) };
        }
        let entries = match past_acl {
            Some(entries) => entries,
            None => context.zookeeper().await?.acl(&self.path).await?,
        };
        let mut facts = json!({
            "path": self.path,
            "bytes": stat.data_length,
            "children": stat.num_children,
            "version": stat.version,
            "cversion": stat.cversion,
            "aversion": stat.aversion,
            "created": time::format(stat.ctime),
            "changed": time::format(stat.mtime),
            "czxid": stat.czxid,
            "mzxid": stat.mzxid,
            "pzxid": stat.pzxid,
            "owner": owner(&stat),
            "acl": entries.iter().map(acl::format).collect::<Value>(),
        });
        if !self.stat {
            put_bytes(&mut facts, "data", data.as_deref());
        }
        out.show(&facts)
    }
}

/// The bytes of an argument, or of the standard input for `-`.
fn data_of(argument: Option<OsString>, context: &Context) -> Result<Option<Bytes>, Failure> {
    let Some(argument) = argument else { return Ok(None) };
    if argument != "-" {
        return Ok(Some(argument.into_encoded_bytes().into()));
    }
    if context.is_shell {
        return Err(Failure::Usage("in the shell, give the data as an argument".to_owned()));
    }
    let mut data = Vec::new();
    match std::io::stdin().take(DATA_BYTES_MAX + 1).read_to_end(&mut data) {
        Ok(count) if count as u64 <= DATA_BYTES_MAX => Ok(Some(data.into())),
        Ok(_) => Err(Failure::Failed(format!("the input has more than {DATA_BYTES_MAX} bytes"))),
        Err(error) => Err(Failure::Failed(format!("the input cannot be read: {error}"))),
    }
}

/// Adds a hint to a write error: a server closes the connection if a request is too large.
fn write_failure(error: client::Error, bytes: usize) -> Failure {
    match error {
        client::Error::Lost { .. } if bytes + 1024 > jute::MAX_BUFFER_DEFAULT => {
            Failure::Failed(format!("{error}; {bytes} bytes may be more than its jute.maxbuffer allows"))
        }
        error => error.into(),
    }
}

/// The arguments of `set`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Set {
    /// The znode
    #[arg(value_parser = parse_path)]
    path: String,
    /// The data; - reads stdin
    #[arg(required_unless_present = "acl", allow_negative_numbers = true)]
    data: Option<OsString>,
    /// Only if its data has this version
    #[arg(short = 'v', long, value_name = "NUMBER", requires = "data")]
    if_version: Option<i32>,
    /// The ACL, such as world:anyone:r,auth::cdrwa
    #[arg(long, value_delimiter = ',', value_parser = acl::parse)]
    acl: Vec<Acl>,
}

impl Set {
    pub(crate) async fn run(self, context: &mut Context, out: &mut Output) -> Result<(), Failure> {
        let (data, path) = (data_of(self.data, context)?, self.path);
        let session = context.zookeeper().await?;
        let mut stat = Stat::default();
        if let Some(data) = data {
            let bytes = data.len();
            stat = session
                .set(&path, data, self.if_version)
                .await
                .map_err(|error| write_failure(error, bytes))?;
        }
        if !self.acl.is_empty() {
            stat = session.set_acl(&path, self.acl).await?;
        }
        out.done(
            &format!("Changed {path}"),
            &json!({"path": path, "version": stat.version, "mzxid": stat.mzxid}),
        )
    }
}

/// The arguments of `create`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Create {
    /// The znode
    #[arg(value_parser = parse_new_path)]
    path: String,
    /// The data; - reads stdin
    #[arg(allow_negative_numbers = true)]
    data: Option<OsString>,
    /// Creates the parents that are missing, with the same ACL
    #[arg(short, long)]
    parents: bool,
    /// Appends a sequence number to the name
    #[arg(short, long)]
    sequential: bool,
    /// Creates an ephemeral znode, which exists until Ctrl-C or the end of the shell
    #[arg(short, long)]
    ephemeral: bool,
    /// Creates a container znode, which is deleted after its last child
    #[arg(short, long, conflicts_with_all = ["ephemeral", "sequential"])]
    container: bool,
    /// Deletes the znode when it has no children and is unmodified for this long: 30s, 15m, 7d
    #[arg(long, value_name = "TIME", conflicts_with_all = ["ephemeral", "container"])]
    #[arg(value_parser = crate::units::milliseconds)]
    ttl: Option<i64>,
    /// The ACL
    #[arg(long, value_delimiter = ',', default_value = acl::OPEN, value_parser = acl::parse)]
    acl: Vec<Acl>,
}

impl Create {
    pub(crate) async fn run(mut self, context: &mut Context, out: &mut Output) -> Result<(), Failure> {
        let (data, is_shell) = (data_of(self.data.take(), context)?, context.is_shell);
        let session = context.zookeeper().await?;
        let at = if self.sequential { self.path.clone() } else { parse_path(&self.path).unwrap_or_default() };
        let kind = match (self.ttl, self.ephemeral, self.container) {
            (Some(ms), ..) => Kind::Ttl(ms),
            (_, true, _) => Kind::Ephemeral,
            (_, _, true) => Kind::Container,
            _ => Kind::Persistent,
        };
        if self.parents {
            create_parents(session, &at, &self.acl).await?;
        }
        let bytes = data.as_ref().map_or(0, Bytes::len);
        let new = NewZnode { data, acl: self.acl, kind, is_sequential: self.sequential };
        let path = session.create(&at, new).await.map_err(|error| match error.is_missing() {
            true => Failure::Missing(format!("{at}: its parent is missing; --parents creates it")),
            false => write_failure(error, bytes),
        })?;
        let mut report =
            || out.done(&format!("Created {path}"), &json!({"path": path})).and_then(|()| out.flush());
        if !self.ephemeral || is_shell {
            return report();
        }
        let holding = async {
            report()?;
            note("the znode exists until you press Ctrl-C");
            Err(keep_alive(session).await.into())
        };
        crate::subcommand::until_interrupted(holding).await.unwrap_or(Ok(()))
    }
}

/// Creates the missing ancestors of `path`.
pub(crate) async fn create_parents(
    session: &mut ZooKeeper,
    path: &str,
    acl: &[Acl],
) -> Result<(), client::Error> {
    let parents: Vec<String> =
        path.match_indices('/').skip(1).map(|(end, _)| path[..end].to_owned()).collect();
    // Check existence first: without the CREATE permission, a create is denied even if the znode exists.
    for (parent, found) in parents.iter().zip(session.stats(&parents).await?) {
        if found.is_err_and(|error| error.is_missing()) {
            let new =
                NewZnode { data: None, acl: acl.to_vec(), kind: Kind::Persistent, is_sequential: false };
            session
                .create(parent, new)
                .await
                .map(drop)
                .or_else(|it| if it.is_present() { Ok(()) } else { Err(it) })?;
        }
    }
    Ok(())
}

/// Keeps a session alive until it is lost.
pub(crate) async fn keep_alive(session: &mut ZooKeeper) -> client::Error {
    loop {
        if let Err(error) = session.event().await {
            return error;
        }
    }
}

/// The arguments of `rm`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Rm {
    /// The znodes
    #[arg(required = true, value_name = "PATH", value_parser = parse_path)]
    paths: Vec<String>,
    /// Also deletes all descendants
    #[arg(short, short_alias = 'R', long)]
    recursive: bool,
    /// Only if the data has this version
    #[arg(short = 'v', long, value_name = "NUMBER", conflicts_with = "recursive")]
    if_version: Option<i32>,
    #[command(flatten)]
    confirmation: Confirmation,
}

impl Rm {
    pub(crate) async fn run(self, context: &mut Context, out: &mut Output) -> Result<(), Failure> {
        if self.paths.iter().any(|path| path == "/") {
            return Err(Failure::Usage("the root cannot be deleted; specify its children".to_owned()));
        }
        let (session, mut descendants) = (context.zookeeper().await?, Vec::new());
        for path in self.paths.iter().filter(|_| self.recursive) {
            // A missing path is reported when its turn comes.
            let (paths, denied) = match below(session, path, true).await {
                Err(Failure::Missing(_)) => Default::default(),
                found => found?,
            };
            if let Some(error) = denied.into_iter().next() {
                return Err(error.into());
            }
            descendants.push(paths);
        }
        let all: Vec<&str> =
            self.paths.iter().chain(descendants.iter().flatten()).map(String::as_str).collect();
        if let Some(losses) = kafka_znodes::losses(session, &all).await? {
            warn(format!("these znodes are Kafka's metadata; deleting them deletes {losses}"));
        }
        let more = if self.recursive {
            format!(" and {} below", counted(all.len() - self.paths.len(), "znode"))
        } else {
            String::new()
        };
        if !self.confirmation.yes && !context.is_shell {
            // The session would expire while the user decides.
            context.close().await;
        }
        self.confirmation.to(&format!("delete {}{more}", self.paths.join(", ")))?;
        let session = context.zookeeper().await?;
        descendants.resize(self.paths.len(), Vec::new());
        for (path, descendants) in self.paths.into_iter().zip(descendants) {
            let count = match self.recursive {
                true => delete_subtree(session, &path, descendants).await?,
                false => {
                    for deleted in session.delete(std::slice::from_ref(&path), self.if_version).await? {
                        deleted?;
                    }
                    0
                }
            };
            let more = if count > 0 { format!(" and {count} below it") } else { String::new() };
            out.done(&format!("Deleted {path}{more}"), &json!({"path": path, "deleted": count + 1}))?;
        }
        Ok(())
    }
}

/// Deletes a znode and its descendants, including those that clients create meanwhile. Returns the number of descendants.
async fn delete_subtree(
    session: &mut ZooKeeper,
    root: &str,
    mut paths: Vec<String>,
) -> Result<usize, Failure> {
    let (mut progress, mut count, mut busy) = (Progress::new(true), 0, Vec::<String>::new());
    for round in 0..DELETION_ROUNDS_MAX {
        if round > 0 {
            paths = match below(session, root, true).await {
                Err(Failure::Missing(_)) => return Ok(count),
                found => found?.0,
            };
        }
        let total = count + paths.len();
        // Children before their parents.
        paths.reverse();
        paths.push(root.to_owned());
        busy.clear();
        for chunk in paths.chunks(CHUNK_ZNODES) {
            let mut failure = None;
            for (path, result) in chunk.iter().zip(session.delete(chunk, None).await?) {
                match result {
                    Ok(()) if path == root => return Ok(count),
                    Ok(()) => count += 1,
                    Err(client::Error::ZooKeeper { code: jute::ErrorCode::NotEmpty, .. }) => {
                        busy.push(path.clone())
                    }
                    Err(error) if error.is_missing() && (path != root || count > 0) => {}
                    Err(error) if path == root && failure.is_none() => return Err(error.into()),
                    Err(error) => failure = failure.or(Some(error)),
                }
            }
            if let Some(error) = failure {
                return Err(Failure::Failed(format!("{error}; deleted znodes: {count}. {root} remains")));
            }
            progress.show(|| format!("deleted {count} of {total}"));
        }
    }
    // Each follows its descendants.
    let is_parent = |index: usize| index > 0 && busy[index - 1].starts_with(&format!("{}/", busy[index]));
    let deepest: Vec<&str> =
        (0..busy.len()).filter(|index| !is_parent(*index)).map(|index| &*busy[index]).take(10).collect();
    Err(Failure::Failed(format!(
        "clients keep creating children of {}, so those znodes and their ancestors up to {root} remain; deleted znodes: \
         {count}. Stop the clients and repeat the command",
        deepest.join(", ")
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_absolute_and_have_no_empty_names() {
        assert_eq!(["/", "/a/", "/a/b"].map(|text| parse_path(text).expect("a path")), ["/", "/a", "/a/b"]);
        for wrong in ["", "a", "//", "/a//b", "/a/..", "/./a"] {
            assert!(parse_path(wrong).is_err(), "{wrong}");
        }
    }
}
