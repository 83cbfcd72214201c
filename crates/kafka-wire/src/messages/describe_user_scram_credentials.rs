//! DescribeUserScramCredentials, key 50: the tables of its request and its response.

use crate::table::messages;
use crate::{ErrorCode, Str};

messages! {
    DescribeUserScramCredentialsRequest [0] flexible [0+] {
        users: Option<Vec<UserName>> [0+] null[0+];
    }

    UserName {
        name: Str [0+];
    }

    DescribeUserScramCredentialsResponse [0] flexible [0+] {
        throttle_time_ms: i32 [0+];
        error_code: ErrorCode [0+];
        error_message: Option<Str> [0+] null[0+];
        results: Vec<DescribeUserScramCredentialsResult> [0+];
        offers_digest_md5: bool [0+] tag 10000 [0+];
    }

    DescribeUserScramCredentialsResult {
        user: Str [0+];
        error_code: ErrorCode [0+];
        error_message: Option<Str> [0+] null[0+];
        credential_infos: Vec<CredentialInfo> [0+];
    }

    CredentialInfo {
        mechanism: i8 [0+];
        iterations: i32 [0+];
    }
}
