//! Lists, creates and deletes Kafka ACLs.
use super::{BrokerClient, check};
use crate::Error;
use kafka_wire::messages::create_acls::AclCreation;
use kafka_wire::messages::delete_acls::DeleteAclsFilter;
use kafka_wire::messages::describe_acls::{AclDescription, DescribeAclsResource};
use kafka_wire::messages::{CreateAclsRequest, DeleteAclsRequest, DescribeAclsRequest};
use security::authorizer::{
    AccessControlEntry, AclBinding, AclOperation, AclPermissionType, PatternType, ResourcePattern,
    ResourceType,
};

/// The filter code that matches every value.
const ANY: i8 = 1;
const SUBJECT: &str = "ACLs";

impl BrokerClient<'_> {
    /// All ACLs, sorted by resource. Without an authorizer, the error is `SECURITY_DISABLED`.
    pub async fn acls(&self) -> Result<Vec<AclBinding>, Error> {
        let request = DescribeAclsRequest {
            resource_type_filter: ANY,
            resource_name_filter: None,
            pattern_type_filter: ANY,
            principal_filter: None,
            host_filter: None,
            operation: ANY,
            permission_type: ANY,
        };
        let response = self.call(&request).await?;
        check(response.error_code, response.error_message.as_ref(), SUBJECT)?;
        let mut acls = Vec::new();
        for resource in &response.resources {
            for acl in &resource.acls {
                acls.push(binding(resource, acl).map_err(|error| Error::incompatible(&self.address, error))?);
            }
        }
        acls.sort_unstable();
        Ok(acls)
    }

    /// Creates ACLs. Creating one that exists is not an error.
    pub async fn create_acls(&self, acls: &[AclBinding]) -> Result<(), Error> {
        let creations = acls.iter().map(|AclBinding { pattern, entry }| AclCreation {
            resource_type: pattern.resource_type.code(),
            resource_name: (&pattern.name).into(),
            resource_pattern_type: pattern.pattern_type.code(),
            principal: entry.principal.to_string().into(),
            host: (&entry.host).into(),
            operation: entry.operation.code(),
            permission_type: entry.permission_type.code(),
        });
        let response = self.call(&CreateAclsRequest { creations: creations.collect() }).await?;
        response.results.iter().try_for_each(|it| check(it.error_code, it.error_message.as_ref(), SUBJECT))
    }

    /// Deletes exactly these ACLs, and returns how many of them existed.
    pub async fn delete_acls(&self, acls: &[AclBinding]) -> Result<usize, Error> {
        let filters = acls.iter().map(|AclBinding { pattern, entry }| DeleteAclsFilter {
            resource_type_filter: pattern.resource_type.code(),
            resource_name_filter: Some((&pattern.name).into()),
            pattern_type_filter: pattern.pattern_type.code(),
            principal_filter: Some(entry.principal.to_string().into()),
            host_filter: Some((&entry.host).into()),
            operation: entry.operation.code(),
            permission_type: entry.permission_type.code(),
        });
        let mut count = 0;
        for result in self.call(&DeleteAclsRequest { filters: filters.collect() }).await?.filter_results {
            check(result.error_code, result.error_message.as_ref(), SUBJECT)?;
            for acl in result.matching_acls {
                check(acl.error_code, acl.error_message.as_ref(), SUBJECT)?;
                count += 1;
            }
        }
        Ok(count)
    }
}

fn binding(
    resource: &DescribeAclsResource,
    acl: &AclDescription,
) -> Result<AclBinding, Box<dyn std::error::Error>> {
    Ok(AclBinding {
        pattern: ResourcePattern {
            resource_type: ResourceType::from_code(resource.resource_type)?,
            pattern_type: PatternType::from_code(resource.pattern_type)?,
            name: resource.resource_name.to_string(),
        },
        entry: AccessControlEntry {
            principal: acl.principal.parse()?,
            host: acl.host.to_string(),
            operation: AclOperation::from_code(acl.operation)?,
            permission_type: AclPermissionType::from_code(acl.permission_type)?,
        },
    })
}
