//! The `AWS_` variables. They are no flags, so `conclave config` and process lists never show them.
//!
//! `object_store` gets only what is checked here. Left without credentials, it would ask the
//! instance metadata service at a built-in address.

use std::fs;
use std::net::IpAddr;
use std::path::PathBuf;

use http::Uri;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey, Checksum};

use super::error::{BucketAction, BucketError, BucketErrorKind, RequestFault};
use super::url::is_plain;
use crate::outbound::{ServerUrl, WebFault};

const KEY_ID: &str = "AWS_ACCESS_KEY_ID";
const SECRET_KEY: &str = "AWS_SECRET_ACCESS_KEY";
const SESSION_TOKEN: &str = "AWS_SESSION_TOKEN";
const IDENTITY_FILE: &str = "AWS_WEB_IDENTITY_TOKEN_FILE";
const ROLE: &str = "AWS_ROLE_ARN";
const CONTAINER_SERVICE: &str = "AWS_CONTAINER_CREDENTIALS_FULL_URI";
const CONTAINER_FILE: &str = "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE";
const INSTANCE_SERVICE: &str = "AWS_EC2_METADATA_SERVICE_ENDPOINT";
const ENDPOINT: &str = "AWS_ENDPOINT_URL";
const TOKEN_SERVICE: &str = "AWS_ENDPOINT_URL_STS";
const HOST_STYLE: &str = "AWS_VIRTUAL_HOSTED_STYLE_REQUEST";
const ENCRYPTION: &str = "AWS_SERVER_SIDE_ENCRYPTION";
const KMS_KEY: &str = "AWS_SSE_KMS_KEY_ID";
const DEFAULT_REGION: &str = "us-east-1";

/// Where credentials come from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum CredentialSource {
    Variables,
    /// With the path of the token.
    WebIdentity(String),
    /// With the path of the token.
    Container(String),
    Instance,
}

impl CredentialSource {
    /// Describes why the source gave no credentials.
    pub(super) fn explain(&self, fault: &RequestFault) -> BucketError {
        let (service, address, file) = match self {
            Self::Variables => return fault.explain(BucketAction::Open),
            Self::WebIdentity(file) => ("token", TOKEN_SERVICE, Some((IDENTITY_FILE, file))),
            Self::Container(file) => ("metadata", CONTAINER_SERVICE, Some((CONTAINER_FILE, file))),
            Self::Instance => ("metadata", INSTANCE_SERVICE, None),
        };
        let mut sent_token = None;
        if let Some((variable, path)) = file {
            match fs::read_to_string(path) {
                Err(error) => {
                    return no_credentials(format!(
                        "cannot read `{path}`: {error}; check {variable}"
                    ));
                }
                // The library puts the file into a header as it is.
                Ok(token) if variable == CONTAINER_FILE && token.contains(['\r', '\n']) => {
                    return no_credentials(format!(
                        "the token in `{path}` has a line break; remove it"
                    ));
                }
                Ok(token) => sent_token = Some(token),
            }
        }
        let cause = match fault {
            RequestFault::Refused(_) => format!("{fault}; check the role, and who may assume it"),
            RequestFault::Web(WebFault::UnknownAuthority { .. } | WebFault::Bundle { .. })
            | RequestFault::NeedsHttps { .. } => fault.explain(BucketAction::Open).to_string(),
            RequestFault::Invalid | RequestFault::CutListing | RequestFault::Replaced => {
                format!("its response is invalid; check {address}")
            }
            RequestFault::Web(_) => format!("{fault}; check {address} and the network"),
        };
        let error = no_credentials(format!(
            "the {service} service gave no credentials: {cause}"
        ));
        match sent_token {
            Some(token) => error.quoting(fault, &[token.as_str()]),
            // Only the library knows the token of a machine's service, which a message could repeat.
            None => error,
        }
    }
}

fn no_credentials(text: String) -> BucketError {
    BucketError::new(BucketErrorKind::Credentials, text)
}

fn wrong_setting(text: String) -> BucketError {
    BucketError::new(BucketErrorKind::Settings, text)
}

/// The checked variables. It has no `Debug`, because the builder's shows the secret key.
pub(super) struct BucketSettings {
    pub(super) builder: AmazonS3Builder,
    pub(super) source: CredentialSource,
    /// The file of `AWS_CA_BUNDLE`.
    pub(super) bundle: Option<PathBuf>,
}

impl BucketSettings {
    /// Checks the variables that `lookup` returns. Touches neither a file nor the network.
    pub(super) fn read(
        bucket: &str,
        lookup: &dyn Fn(&str) -> Option<String>,
    ) -> Result<Self, BucketError> {
        let variables = AwsVariables(lookup);
        let (builder, source) = variables.credentials()?;
        let region = variables.first(&["AWS_REGION", "AWS_DEFAULT_REGION"]);
        if let Some((name, region)) = &region
            && !region.chars().all(is_plain)
        {
            let text = format!("{name} must be the name of a region, such as eu-west-1");
            return Err(wrong_setting(text));
        }
        let mut builder = builder
            .with_bucket_name(bucket)
            .with_region(region.map_or_else(|| DEFAULT_REGION.to_owned(), |it| it.1))
            // Some providers refuse to delete many objects with one request.
            .with_disable_bulk_delete(true)
            .with_allow_http(true);
        builder = variables.with_server(builder, bucket)?;
        builder = variables.with_encryption(builder)?;
        if let Some(algorithm) = variables.get("AWS_CHECKSUM_ALGORITHM") {
            let algorithm = algorithm.parse::<Checksum>().map_err(|()| {
                wrong_setting("AWS_CHECKSUM_ALGORITHM must be sha256 or crc64nvme".to_owned())
            })?;
            builder = builder.with_checksum_algorithm(algorithm);
        }
        Ok(Self {
            builder,
            source,
            bundle: variables.get("AWS_CA_BUNDLE").map(PathBuf::from),
        })
    }
}

fn server_of(url: &str) -> Option<ServerUrl> {
    ServerUrl::of(&url.parse::<Uri>().ok()?)
}

/// Returns an endpoint whose host begins with the bucket's name, or `None` for an IP address.
fn with_bucket_in_host(endpoint: &str, bucket: &str) -> Option<String> {
    let server = server_of(endpoint)?;
    if server.name().parse::<IpAddr>().is_ok() {
        return None;
    }
    let (endpoint, label) = (endpoint.trim_end_matches('/'), format!("{bucket}."));
    // Other programs that read this variable expect the name in the endpoint.
    if server.name().starts_with(&label) {
        return Some(endpoint.to_owned());
    }
    Some(endpoint.replacen("://", &format!("://{label}"), 1))
}

/// Returns the library's key for a variable. It does not export those of encryption.
fn library_key(variable: &str) -> AmazonS3ConfigKey {
    let key = variable.to_ascii_lowercase().parse::<AmazonS3ConfigKey>();
    key.expect("the library has a key of this name")
}

/// An error names a variable, and never its value.
struct AwsVariables<'a>(&'a dyn Fn(&str) -> Option<String>);

impl AwsVariables<'_> {
    /// A value from a file often ends with a line break, and a template's may be empty.
    fn get(&self, name: &str) -> Option<String> {
        let value = (self.0)(name)?;
        Some(value.trim().to_owned()).filter(|it| !it.is_empty())
    }

    /// Returns the name and the value of the first variable that is set.
    fn first(&self, names: &[&'static str]) -> Option<(&'static str, String)> {
        names.iter().find_map(|&name| Some((name, self.get(name)?)))
    }

    fn url(&self, names: &[&'static str]) -> Result<Option<String>, BucketError> {
        let Some((name, url)) = self.first(names) else {
            return Ok(None);
        };
        if server_of(&url).is_none() || url.contains(['?', '#', '@']) {
            return Err(wrong_setting(format!(
                "{name} must be http://HOST[:PORT] or https://HOST[:PORT], without a user or a query"
            )));
        }
        Ok(Some(url))
    }

    /// Returns a value that is sent in a header.
    fn header(&self, name: &str) -> Result<Option<String>, BucketError> {
        match self.get(name) {
            Some(value) if !value.chars().all(|c| c.is_ascii_graphic()) => Err(wrong_setting(
                format!("{name} must be one word of printable ASCII"),
            )),
            value => Ok(value),
        }
    }

    fn switch(&self, name: &str) -> Result<Option<bool>, BucketError> {
        match self.get(name).map(|it| it.to_ascii_lowercase()).as_deref() {
            None => Ok(None),
            Some("true" | "1" | "on" | "yes" | "y") => Ok(Some(true)),
            Some("false" | "0" | "off" | "no" | "n") => Ok(Some(false)),
            Some(_) => Err(wrong_setting(format!("{name} must be true or false"))),
        }
    }

    /// Sets the server's address, with the bucket's name in the host or in the path.
    fn with_server(
        &self,
        builder: AmazonS3Builder,
        bucket: &str,
    ) -> Result<AmazonS3Builder, BucketError> {
        let is_in_host = self.switch(HOST_STYLE)?;
        let Some(endpoint) = self.url(&["AWS_ENDPOINT_URL_S3", ENDPOINT])? else {
            // Amazon's certificates do not cover a host name with further dots.
            let fits_host = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
            let is_in_host = is_in_host != Some(false) && bucket.chars().all(fits_host);
            return Ok(builder.with_virtual_hosted_style_request(is_in_host));
        };
        Ok(match with_bucket_in_host(&endpoint, bucket) {
            Some(endpoint) if is_in_host == Some(true) => builder
                .with_endpoint(endpoint)
                .with_virtual_hosted_style_request(true),
            _ => builder.with_endpoint(endpoint),
        })
    }

    /// Sets the headers that ask the server to encrypt an object. A key alone selects KMS.
    fn with_encryption(&self, builder: AmazonS3Builder) -> Result<AmazonS3Builder, BucketError> {
        let (method, key) = (self.get(ENCRYPTION), self.header(KMS_KEY)?);
        let method = match (method.as_deref(), key.is_some()) {
            (None, false) => return Ok(builder),
            (None, true) => "aws:kms",
            (Some(method @ ("aws:kms" | "aws:kms:dsse")), _) => method,
            (Some("AES256"), false) => "AES256",
            (Some(_), _) => {
                return Err(wrong_setting(format!(
                    "{ENCRYPTION} must be aws:kms or aws:kms:dsse, or AES256 without {KMS_KEY}"
                )));
            }
        };
        let builder = builder.with_config(library_key(ENCRYPTION), method);
        Ok(match key {
            Some(key) => builder.with_config(library_key(KMS_KEY), key),
            None => builder,
        })
    }

    /// Returns two values that are useless alone. Half a source never leads to the next source.
    fn pair(&self, one: &str, other: &str) -> Result<Option<(String, String)>, BucketError> {
        let (set, unset) = match (self.get(one), self.get(other)) {
            (Some(_), None) => (one, other),
            (None, Some(_)) => (other, one),
            (first, second) => return Ok(first.zip(second)),
        };
        Err(no_credentials(format!(
            "the credentials are incomplete: {set} is set, but {unset} is not"
        )))
    }

    fn credentials(&self) -> Result<(AmazonS3Builder, CredentialSource), BucketError> {
        let builder = AmazonS3Builder::new();
        if let Some((id, secret)) = self.pair(KEY_ID, SECRET_KEY)? {
            self.header(KEY_ID)?;
            let mut builder = builder
                .with_access_key_id(id)
                .with_secret_access_key(secret);
            if let Some(token) = self.header(SESSION_TOKEN)? {
                builder = builder.with_token(token);
            }
            return Ok((builder, CredentialSource::Variables));
        }
        if let Some((file, role)) = self.pair(IDENTITY_FILE, ROLE)? {
            let builder = self
                .with_token_service(builder)?
                .with_config(AmazonS3ConfigKey::WebIdentityTokenFile, &file)
                .with_config(AmazonS3ConfigKey::RoleArn, role);
            return Ok((builder, CredentialSource::WebIdentity(file)));
        }
        if let Some((service, file)) = self.pair(CONTAINER_SERVICE, CONTAINER_FILE)? {
            self.url(&[CONTAINER_SERVICE])?;
            let builder = builder
                .with_config(AmazonS3ConfigKey::ContainerCredentialsFullUri, service)
                .with_config(AmazonS3ConfigKey::ContainerAuthorizationTokenFile, &file);
            return Ok((builder, CredentialSource::Container(file)));
        }
        if let Some(service) = self.url(&[INSTANCE_SERVICE])? {
            let builder = builder.with_metadata_endpoint(service.trim_end_matches('/'));
            return Ok((builder, CredentialSource::Instance));
        }
        Err(no_credentials(format!(
            "no credentials are set; set {KEY_ID} and {SECRET_KEY}, or {IDENTITY_FILE} and {ROLE}, \
             or name a metadata service in {CONTAINER_SERVICE} or {INSTANCE_SERVICE}"
        )))
    }

    /// As with Amazon's tools, `AWS_ENDPOINT_URL` also names the token service.
    fn with_token_service(&self, builder: AmazonS3Builder) -> Result<AmazonS3Builder, BucketError> {
        let session = self.get("AWS_ROLE_SESSION_NAME");
        let session = session.unwrap_or_else(|| "conclave".to_owned());
        let builder = builder.with_config(AmazonS3ConfigKey::RoleSessionName, session);
        Ok(match self.url(&[TOKEN_SERVICE, ENDPOINT])? {
            Some(service) => builder.with_config(AmazonS3ConfigKey::StsEndpoint, service),
            None => builder,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bucket::tests::lookup;

    const KEYS: &str = "AWS_ACCESS_KEY_ID=id AWS_SECRET_ACCESS_KEY=hidden";

    fn read(bucket: &str, variables: &str) -> Result<BucketSettings, BucketError> {
        BucketSettings::read(bucket, &lookup(variables))
    }

    fn refusal(variables: &str) -> String {
        let error = read("acme", variables).err().expect(variables).to_string();
        assert!(!error.contains("hidden"), "{error}");
        error
    }

    #[test]
    fn missing_or_incomplete_credentials_never_reach_the_library() {
        for variables in [
            "",
            "AWS_ACCESS_KEY_ID= AWS_SECRET_ACCESS_KEY=\n",
            "AWS_SESSION_TOKEN=hidden",
            "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI=/path",
        ] {
            assert!(refusal(variables).starts_with("no credentials are set; set AWS_"));
        }
        for (set, unset) in [
            (KEY_ID, SECRET_KEY),
            (SECRET_KEY, KEY_ID),
            (IDENTITY_FILE, ROLE),
            (ROLE, IDENTITY_FILE),
            (CONTAINER_SERVICE, CONTAINER_FILE),
            (CONTAINER_FILE, CONTAINER_SERVICE),
        ] {
            let error = refusal(&format!("{set}=hidden {INSTANCE_SERVICE}=http://localhost"));
            let cause = format!("{set} is set, but {unset} is not");
            assert!(error.ends_with(&cause), "{error}");
        }
    }

    #[test]
    fn a_wrong_variable_is_named_without_its_value() {
        for (name, value) in [
            (ENDPOINT, "hidden:9000"),
            (ENDPOINT, "ftp://hidden"),
            (ENDPOINT, "http://"),
            (ENDPOINT, "http://hidden:99999"),
            (ENDPOINT, "https://id:hidden@host"),
            (ENDPOINT, "https://host/?hidden"),
            (SESSION_TOKEN, "hidden\nhidden"),
            ("AWS_REGION", "hidden/"),
            ("AWS_CHECKSUM_ALGORITHM", "hidden"),
            (HOST_STYLE, "hidden"),
            (ENCRYPTION, "hidden"),
            (ENCRYPTION, "AES256 AWS_SSE_KMS_KEY_ID=hidden"),
            (KMS_KEY, "hidden\nhidden"),
        ] {
            let error = refusal(&format!("{KEYS} {name}={value}"));
            assert!(error.starts_with(&format!("{name} must be")), "{error}");
        }
    }

    #[test]
    fn by_default_only_amazon_gets_the_bucket_in_the_host_name() {
        for (bucket, more, expected) in [
            ("acme", "", "true"),
            ("acme.example", "", "false"),
            ("acme", "AWS_VIRTUAL_HOSTED_STYLE_REQUEST=false", "false"),
            ("acme", "AWS_ENDPOINT_URL=http://localhost", "false"),
            ("acme", "AWS_ENDPOINT_URL=http://[::1]:9000/", "false"),
        ] {
            let settings = read(bucket, &format!("{KEYS} {more}")).unwrap();
            let key = AmazonS3ConfigKey::VirtualHostedStyleRequest;
            assert_eq!(settings.builder.get_config_value(&key).unwrap(), expected);
        }
    }

    #[test]
    fn on_request_the_bucket_is_in_the_host_name_once() {
        for (given, used, is_in_host) in [
            ("http://localhost:9/", "http://acme.localhost:9", "true"),
            ("https://acme.localhost", "https://acme.localhost", "true"),
            ("http://127.0.0.1:9", "http://127.0.0.1:9", "false"),
            ("http://[::1]:9", "http://[::1]:9", "false"),
        ] {
            let variables = format!("{KEYS} {HOST_STYLE}=true {ENDPOINT}={given}");
            let builder = read("acme", &variables).unwrap().builder;
            let value = |key: AmazonS3ConfigKey| builder.get_config_value(&key).unwrap();
            assert_eq!(value(AmazonS3ConfigKey::Endpoint), used);
            assert_eq!(
                value(AmazonS3ConfigKey::VirtualHostedStyleRequest),
                is_in_host
            );
        }
    }

    #[test]
    fn the_token_of_a_web_identity_goes_to_the_own_endpoint() {
        let variables = format!("{IDENTITY_FILE}=token {ROLE}=role {ENDPOINT}=https://localhost");
        let settings = read("acme", &variables).unwrap();
        let key = AmazonS3ConfigKey::StsEndpoint;
        let service = settings.builder.get_config_value(&key);
        assert_eq!(service.as_deref(), Some("https://localhost"));
        assert_eq!(
            settings.source,
            CredentialSource::WebIdentity("token".to_owned())
        );
    }
}
