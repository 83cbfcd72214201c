//! The znode operations of a session.
use super::ZooKeeper;
use crate::Error;
use bytes::Bytes;
use jute::{
    Acl, AddWatchMode, AddWatchRequest, CreateRequest, CreateTtlRequest, PathRequest, PathVersionRequest,
    PathWatchRequest, Request, Response, SetAclRequest, SetDataRequest, Stat,
};

/// The number of pipelined requests when many znodes are queried.
const WINDOW: usize = 256;

/// How long a znode lives.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Until it is deleted.
    Persistent,
    /// As long as its session.
    Ephemeral,
    /// Until its last child is gone.
    Container,
    /// Until it has had neither a change nor children for so many milliseconds.
    Ttl(i64),
}

/// A znode to be created.
#[derive(Clone, Debug)]
pub struct NewZnode {
    pub data: Option<Bytes>,
    pub acl: Vec<Acl>,
    /// How long it lives.
    pub kind: Kind,
    /// Whether the server appends a number to its name; never to a container's.
    pub is_sequential: bool,
}

/// The path of a child.
pub fn child_of(parent: &str, name: &str) -> String {
    format!("{}/{name}", parent.trim_end_matches('/'))
}

/// Each of these fails if the server returns an error or the connection is lost.
impl ZooKeeper {
    /// A znode's data and stat.
    pub async fn get(&mut self, path: &str) -> Result<(Option<Bytes>, Stat), Error> {
        match self.call(&Request::GetData(self.unwatched(path)), path).await? {
            Response::GetData(found) => Ok((found.data, found.stat)),
            _ => Err(self.invalid_response()),
        }
    }

    /// A znode's ACL.
    pub async fn acl(&mut self, path: &str) -> Result<Vec<Acl>, Error> {
        match self.call(&Request::GetAcl(PathRequest { path: self.server_path(path) }), path).await? {
            Response::GetAcl(found) => Ok(found.acl),
            _ => Err(self.invalid_response()),
        }
    }

    /// Of each znode the sorted names of its children and its stat, or why the server has rejected them.
    pub async fn children(
        &mut self,
        paths: &[String],
    ) -> Result<Vec<Result<(Vec<String>, Stat), Error>>, Error> {
        let responses =
            self.call_each(paths, |this, path| Request::GetChildren2(this.unwatched(path))).await?;
        let listed = |response| {
            let Response::GetChildren2(found) = response else { return Err(self.invalid_response()) };
            let mut names: Vec<String> = found.children.iter().map(ToString::to_string).collect();
            names.sort_unstable();
            Ok((names, found.stat))
        };
        Ok(responses.into_iter().map(|reply| reply.and_then(listed)).collect())
    }

    /// The stat of each znode, or why the server has rejected it.
    pub async fn stats(&mut self, paths: &[String]) -> Result<Vec<Result<Stat, Error>>, Error> {
        let responses = self.call_each(paths, |this, path| Request::Exists(this.unwatched(path))).await?;
        let stat = |response| match response {
            Response::Exists(found) => Ok(found.stat),
            _ => Err(self.invalid_response()),
        };
        Ok(responses.into_iter().map(|reply| reply.and_then(stat)).collect())
    }

    /// Sets a znode's data, if it has this version.
    pub async fn set(&mut self, path: &str, data: Bytes, version: Option<i32>) -> Result<Stat, Error> {
        let request =
            SetDataRequest { path: self.server_path(path), data: Some(data), version: version.unwrap_or(-1) };
        match self.call(&Request::SetData(request), path).await? {
            Response::SetData(done) => Ok(done.stat),
            _ => Err(self.invalid_response()),
        }
    }

    /// Sets a znode's ACL.
    pub async fn set_acl(&mut self, path: &str, acl: Vec<Acl>) -> Result<Stat, Error> {
        let request = SetAclRequest { path: self.server_path(path), acl, version: -1 };
        match self.call(&Request::SetAcl(request), path).await? {
            Response::SetAcl(done) => Ok(done.stat),
            _ => Err(self.invalid_response()),
        }
    }

    /// Creates a znode and returns its actual path.
    pub async fn create(&mut self, at: &str, new: NewZnode) -> Result<String, Error> {
        let (NewZnode { data, acl, kind, is_sequential }, path) = (new, self.server_path(at));
        let numbered = i32::from(is_sequential);
        let request = match kind {
            Kind::Persistent => Request::Create(CreateRequest { path, data, acl, flags: 2 * numbered }),
            Kind::Ephemeral => Request::Create(CreateRequest { path, data, acl, flags: 1 + 2 * numbered }),
            Kind::Container => Request::CreateContainer(CreateRequest { path, data, acl, flags: 4 }),
            Kind::Ttl(ttl) => {
                Request::CreateTtl(CreateTtlRequest { path, data, acl, flags: 5 + numbered, ttl })
            }
        };
        match self.call(&request, at).await? {
            Response::Create(done) => Ok(self.within(&done.path)),
            Response::CreateContainer(done) | Response::CreateTtl(done) => Ok(self.within(&done.path)),
            _ => Err(self.invalid_response()),
        }
    }

    /// Deletes znodes in order, each conditional on its version. Returns a result for each.
    pub async fn delete(
        &mut self,
        paths: &[String],
        version: Option<i32>,
    ) -> Result<Vec<Result<(), Error>>, Error> {
        let version = version.unwrap_or(-1);
        let request = |this: &Self, path: &str| {
            Request::Delete(PathVersionRequest { path: this.server_path(path), version })
        };
        Ok(self.call_each(paths, request).await?.into_iter().map(|response| response.map(drop)).collect())
    }

    /// Watches a path for as long as the session lives, with the list of its children or else with everything below it. It need not exist.
    pub async fn watch(&mut self, path: &str, is_recursive: bool) -> Result<(), Error> {
        let mode = if is_recursive { AddWatchMode::PersistentRecursive } else { AddWatchMode::Persistent };
        let request = AddWatchRequest { path: self.server_path(path), mode: mode.code() };
        self.call(&Request::AddWatch(request), path).await.map(drop)
    }

    pub(super) fn unwatched(&self, path: &str) -> PathWatchRequest {
        PathWatchRequest { path: self.server_path(path), watch: false }
    }

    pub(super) async fn call_each(
        &mut self,
        paths: &[String],
        request: impl Fn(&Self, &str) -> Request,
    ) -> Result<Vec<Result<Response, Error>>, Error> {
        let mut responses = Vec::with_capacity(paths.len());
        for window in paths.chunks(WINDOW) {
            let requests: Vec<Request> = window.iter().map(|path| request(self, path)).collect();
            let xids: Vec<i32> = requests.iter().map(|request| self.send(request)).collect();
            for ((xid, request), path) in xids.into_iter().zip(&requests).zip(window) {
                match self.receive_response(xid, request, path).await {
                    response @ (Ok(_) | Err(Error::ZooKeeper { .. })) => responses.push(response),
                    Err(error) => return Err(error),
                }
            }
        }
        Ok(responses)
    }
}
