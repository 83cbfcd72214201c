//! Pipelined reads of complete znodes, for copying a tree.
use super::ZooKeeper;
use crate::Error;
use jute::{Acl, DataResponse, PathRequest, Request, Response};

/// Each of these fails if the server rejects a request or the connection is lost.
impl ZooKeeper {
    /// Waits until the server has caught up with its leader, and returns the highest zxid that this session has seen.
    pub async fn synced_zxid(&mut self) -> Result<i64, Error> {
        self.call(&Request::Sync(PathRequest { path: self.server_path("/") }), "/").await?;
        Ok(self.last_zxid)
    }

    /// The data, stat and ACL of each znode.
    pub async fn contents(&mut self, paths: &[String]) -> Result<Vec<(DataResponse, Vec<Acl>)>, Error> {
        let data = self.call_each(paths, |this, path| Request::GetData(this.unwatched(path))).await?;
        let acls = self
            .call_each(paths, |this, path| Request::GetAcl(PathRequest { path: this.server_path(path) }))
            .await?;
        let contents = data.into_iter().zip(acls).map(|(data, acl)| match (data?, acl?) {
            (Response::GetData(data), Response::GetAcl(response)) => Ok((data, response.acl)),
            _ => Err(self.invalid_response()),
        });
        contents.collect()
    }
}
