//! Kerberos through the system's library, in builds with the `gssapi` feature. The node only verifies tickets with a key from a
//! keytab, and never contacts a KDC.
//!
//! Invariant: only the Kerberos mechanism is accepted, even if the library supports others.
#![allow(unsafe_code, reason = "calls the GSSAPI library")]
use base::Mutex;
use libgssapi::context::{SecurityContext, ServerCtx};
use libgssapi::credential::Cred;
use libgssapi::error::{Error, MajorFlags};
use libgssapi::name::Name;
use libgssapi::oid::{GSS_MECH_KRB5, GSS_NT_KRB5_PRINCIPAL};
use libgssapi_sys as sys;
use security::Secret;
use security::jaas::LoginModule;
use security::sasl::gssapi::{Context, Service};
use std::ffi::{CStr, CString};
use std::ptr::null_mut;
use std::sync::Arc;

/// A principal with its key.
#[derive(Debug)]
struct Keytab {
    credential: Cred,
    default_realm: String,
}

/// The library's contexts may move between threads, but not be shared.
#[derive(Debug)]
struct Client(Mutex<ServerCtx>);

/// Finds the key of the module's `principal` in its `keyTab`, or in the system's keytab by default. The principal `*` means all
/// principals in the keytab.
pub(crate) fn open(module: &LoginModule) -> Result<Arc<dyn Service>, String> {
    let option = |name: &str| module.option(name).map(Secret::expose);
    let principal =
        option("principal").ok_or("the Krb5LoginModule needs principal=\"SERVICE/HOST@REALM\"")?;
    let keytab =
        option("keyTab").map(CString::new).transpose().map_err(|_| "keyTab is not a valid file name")?;
    let credential =
        acquire(Some(principal).filter(|it| *it != "*"), keytab.as_deref()).map_err(|error| {
            format!(
                "{} has no key for {principal}: {}",
                option("keyTab").unwrap_or("the default keytab"),
                error_message(error)
            )
        })?;
    // Without a default realm in krb5.conf, use the service's realm.
    let realm_of = |principal: &str| principal.rsplit_once('@').map(|(_, realm)| realm.to_owned());
    let completed = Name::new(b"somebody", Some(GSS_NT_KRB5_PRINCIPAL))
        .and_then(|it| it.canonicalize(Some(GSS_MECH_KRB5)));
    let default_realm =
        completed.ok().and_then(|name| realm_of(&name.to_string())).or_else(|| realm_of(principal));
    Ok(Arc::new(Keytab { credential, default_realm: default_realm.unwrap_or_default() }))
}

/// Acquires the credential for accepting tickets.
fn acquire(principal: Option<&str>, keytab: Option<&CStr>) -> Result<Cred, Error> {
    let checked = |major, minor| match major {
        0 => Ok(()),
        _ => Err(Error { major: MajorFlags::from_bits_retain(major), minor }),
    };
    let oid = |bytes: &[u8]| sys::gss_OID_desc {
        length: bytes.len() as u32,
        elements: bytes.as_ptr().cast_mut().cast(),
    };
    let (mut minor, mut name, mut credential) = (0, null_mut(), null_mut());
    if let Some(principal) = principal {
        let mut text =
            sys::gss_buffer_desc { length: principal.len(), value: principal.as_ptr().cast_mut().cast() };
        // SAFETY: every pointer is to something that outlives the call, which only reads the text and the type.
        let major = unsafe {
            sys::gss_import_name(&mut minor, &mut text, &mut oid(&GSS_NT_KRB5_PRINCIPAL), &mut name)
        };
        checked(major, minor)?;
    }
    let mut kerberos = oid(&GSS_MECH_KRB5);
    let mut mechanisms = sys::gss_OID_set_desc { count: 1, elements: &mut kerberos };
    let mut place =
        keytab.map(|path| sys::gss_key_value_element_desc { key: c"keytab".as_ptr(), value: path.as_ptr() });
    let store = place.as_mut().map(|elements| sys::gss_key_value_set_desc { count: 1, elements });
    // SAFETY: as above; unused output pointers may be null. We own the name and may release it, and the credential has no other
    // owner.
    unsafe {
        let major = sys::gss_acquire_cred_from(
            &mut minor,
            name,
            sys::_GSS_C_INDEFINITE,
            &mut mechanisms,
            sys::GSS_C_ACCEPT as sys::gss_cred_usage_t,
            store.as_ref().map_or(std::ptr::null(), std::ptr::from_ref),
            &mut credential,
            null_mut(),
            null_mut(),
        );
        sys::gss_release_name(&mut 0, &mut name);
        checked(major, minor).map(|()| Cred::from_c(credential))
    }
}

/// The library's error as a single line. It may quote what a client sent.
fn error_message(error: Error) -> String {
    error.to_string().trim().replace(char::is_control, " ")
}

impl Service for Keytab {
    fn default_realm(&self) -> &str {
        &self.default_realm
    }

    fn context(&self) -> Box<dyn Context> {
        Box::new(Client(Mutex::new(ServerCtx::new(Some(self.credential.clone())))))
    }
}

impl Context for Client {
    fn accept(&mut self, token: &[u8]) -> Result<(Vec<u8>, Option<String>), String> {
        let mut context = self.0.lock();
        let response =
            context.step(token, None).map_err(error_message)?.map(|it| it.to_vec()).unwrap_or_default();
        if !context.is_complete() {
            return Ok((response, None));
        }
        let name = context.source_name().and_then(|name| name.display_name()).map_err(error_message)?;
        let principal =
            String::from_utf8(name.to_vec()).map_err(|_| "the client's principal is not valid UTF-8")?;
        Ok((response, Some(principal)))
    }

    fn wrap(&mut self, message: &[u8]) -> Result<Vec<u8>, String> {
        self.0.lock().wrap(false, message).map(|it| it.to_vec()).map_err(error_message)
    }

    fn open(&mut self, message: &[u8]) -> Result<Vec<u8>, String> {
        SecurityContext::unwrap(&mut *self.0.lock(), message).map(|it| it.to_vec()).map_err(error_message)
    }
}
