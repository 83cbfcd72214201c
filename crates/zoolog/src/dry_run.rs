//! `zoolog import --check`: a dry run of an in-place migration.
//!
//! Invariants: it writes and locks nothing. It fails if startup would reject the data or the configuration, or if the files lack a
//! transaction that the running server has served.
use crate::fail;
use crate::import::print;
use crate::pause_estimate::PauseEstimate;
use base::World;
use node::{OwnServer, Settings};
use std::error::Error;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;
use takeover::DryRun;
use takeover::zookeeper::RequiredSettings;

const NO_EPOCHS: &str = "dataDir lacks the files currentEpoch and acceptedEpoch of an ensemble member. ZooKeeper 3.4.11 writes them to \
                         dataLogDir instead; exchange the two settings for Zoolog, or upgrade ZooKeeper first";

/// A follower can serve a transaction shortly before it has logged it, so the files are read this often.
const READS_MAX: u32 = 3;
const READ_AGAIN_DELAY: Duration = Duration::from_millis(300);

/// The arguments of a dry run.
pub(crate) struct Check<'a> {
    pub(crate) files: &'a [PathBuf],
    pub(crate) dirs: &'a [PathBuf],
    pub(crate) overrides: &'a [(String, String)],
    /// Whether a rolling replacement must be possible.
    pub(crate) is_rolling: bool,
}

impl Check<'_> {
    pub(crate) async fn run(&self, world: &World) -> Result<ExitCode, Box<dyn Error>> {
        let (mut code, mut settings) = (ExitCode::SUCCESS, None);
        if !self.files.is_empty() || !self.overrides.is_empty() {
            let (verdict, loaded) = crate::check::run(self.files, self.overrides);
            verdict.warnings.iter().for_each(|warning| warn(warning));
            verdict.errors.iter().for_each(|error| code = fail(error));
            let Some(loaded) = loaded else { return Ok(code) };
            settings = Some(loaded);
        } else if self.is_rolling {
            eprintln!("zoolog: --rolling needs the server's configuration file");
            return Ok(ExitCode::from(crate::USAGE));
        } else if self.dirs.is_empty() {
            eprintln!("zoolog: --check needs configuration files or data directories");
            return Ok(ExitCode::from(crate::USAGE));
        }
        let server = match &settings {
            Some(settings) if node::directories_of(settings).has_apache_directory(&*world.disk) => {
                OwnServer::find(settings).await
            }
            _ => None,
        };
        let (mut dry_run, read_ms) = self.read(world, settings.as_ref(), server).await?;
        if let Some((server, settings)) = server.zip(settings.as_ref()) {
            dry_run.report.taken.extend(server.verify_digests(world, settings).await?);
        }
        let (mut obstacles, mut warnings) = (Vec::new(), Vec::new());
        if let Some(settings) = &settings {
            if self.is_rolling {
                node::RollingCheck { obstacles, warnings } = node::check_rolling(settings, server).await;
                let directories = node::directories_of(settings);
                if directories.has_apache_directory(&*world.disk) && !directories.is_of_member(&*world.disk) {
                    obstacles.push(NO_EPOCHS.to_owned());
                }
            } else {
                obstacles
                    .extend(server.filter(OwnServer::is_member).and_then(|it| it.rolling_obstacle(settings)));
            }
            warnings.extend(
                unexplained(&dry_run.required_settings, settings)
                    .into_iter()
                    .filter(|_| dry_run.is_zookeeper),
            );
        }
        print(&dry_run.report, "would migrate", "would skip");
        // A migration reads as much as this check did, and also writes and loads the result.
        println!("the migration would take about {} s", (2 * read_ms).div_ceil(1_000).max(1));
        if dry_run.is_zookeeper && obstacles.is_empty() {
            let estimate = PauseEstimate { read_ms, shortest_session_ms: dry_run.shortest_session_ms };
            println!("{estimate}");
            warnings.extend(estimate.warning().map(str::to_owned));
        }
        warnings.iter().for_each(|warning| warn(warning));
        for obstacle in obstacles {
            let text = format!("a rolling replacement is not possible: {obstacle}");
            match self.is_rolling {
                true => code = fail(&text),
                false => warn(&text),
            }
        }
        Ok(code)
    }

    /// Reads the data, and compares it with the running server. Also returns how long one read took, in milliseconds.
    async fn read(
        &self,
        world: &World,
        settings: Option<&Settings>,
        server: Option<OwnServer>,
    ) -> Result<(DryRun, u64), Box<dyn Error>> {
        let mut reads = 0;
        loop {
            let begun_ms = world.clock.monotonic_ms();
            let mut dry_run = match settings {
                Some(settings) => node::directories_of(settings).dry_run(&*world.disk, self.dirs)?,
                None => takeover::check_import(&*world.disk, self.dirs)?,
            };
            reads += 1;
            match server.map(|server| server.verify(dry_run.end)).transpose() {
                Ok(proof) => {
                    dry_run.report.taken.extend(proof);
                    return Ok((dry_run, world.clock.monotonic_ms() - begun_ms));
                }
                Err(error) if reads == READS_MAX => return Err(error.into()),
                Err(_) => tokio::time::sleep(READ_AGAIN_DELAY).await,
            }
        }
    }
}

fn warn(warning: &str) {
    eprintln!("zoolog: warning: {warning}");
}

/// Describes the data that the old server could not have accepted with these settings.
fn unexplained(required: &RequiredSettings, settings: &Settings) -> Vec<String> {
    let Some(config) = &settings.zookeeper else { return Vec::new() };
    let limit = config.jute_max_buffer;
    let large = required.largest.as_ref().filter(|(_, bytes)| *bytes > limit as usize);
    let with_ttl = required.with_ttl.as_ref().filter(|_| !settings.ensemble.tree.extended_types);
    let has_sasl = config.logins.is_some() || config.kerberos.is_some();
    let with_sasl_acl = required.with_sasl_acl.as_ref().filter(|_| !has_sasl);
    let findings = [
        large
            .map(|(path, bytes)| format!("{path} has {bytes} bytes, but jute.maxbuffer allows only {limit}")),
        with_ttl.map(|path| format!("{path} has a TTL, but extendedTypesEnabled is not set")),
        with_sasl_acl.map(|path| {
            format!("{path} has a sasl ACL, but java.security.auth.login.config has no Server section")
        }),
    ];
    let advice = "if the old service has -D options, such as in java.env, add them to the configuration file";
    findings.into_iter().flatten().map(|finding| format!("{finding}; {advice}")).collect()
}
