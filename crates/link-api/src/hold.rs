//! Why a linked topic is kept unchanged until an operator releases it.

use serde::{Deserialize, Serialize};

/// The reason for a hold. It is stored as its sentence, so these must not change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "String", into = "String")]
pub enum Hold {
    /// The source does not list the topic.
    Deleted,
    /// The source's topic of that name has other records.
    Recreated,
    /// One of those two, found by a failover.
    Gone,
    /// The link's filter does not select the topic.
    Deselected,
    /// The topic was never a copy.
    Conflict,
    /// During a write-back, the source still has the topic's predecessor.
    RecreatedHere,
    /// During a write-back, the source has a topic of that name that this cluster never had.
    Unrelated,
    /// The topic's entry is invalid, or has a reason that this release does not know.
    Other(String),
}

impl Hold {
    pub fn as_str(&self) -> &str {
        match self {
            Hold::Deleted => "the source has deleted the topic, or hides it from the link's principal",
            Hold::Recreated => "the source has recreated the topic",
            Hold::Gone => "the source has deleted or recreated the topic",
            Hold::Deselected => "--topics no longer selects the topic",
            Hold::Conflict => "this cluster has a different topic with the same name",
            Hold::RecreatedHere => {
                "the topic was recreated here, and only the source has the records of the old one. It is recreated there \
                 after the delete delay, or at once by `zoolog link release TOPIC`"
            }
            Hold::Unrelated => {
                "the source has a different topic with this name; `zoolog link release TOPIC` deletes it there"
            }
            Hold::Other(reason) => reason,
        }
    }
}

impl From<String> for Hold {
    fn from(stored: String) -> Hold {
        use Hold::*;
        let known = [Deleted, Recreated, Gone, Deselected, Conflict, RecreatedHere, Unrelated];
        known.into_iter().find(|hold| hold.as_str() == stored).unwrap_or(Other(stored))
    }
}

impl From<Hold> for String {
    fn from(hold: Hold) -> String {
        hold.as_str().to_owned()
    }
}

impl std::fmt::Display for Hold {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.as_str())
    }
}
