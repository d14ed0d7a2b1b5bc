// All ACLs. The lists of names are indexed by Kafka's numbers.

import {check, kafka} from "./api.js";
import {badge, notice, stack, update} from "./dom.js";
import {Table} from "./table.js";

const ANY = 1, ALLOW = 3, PREFIXED = 4;
const SECURITY_DISABLED = 54;
const RESOURCES = ["Unknown", "Any", "Topic", "Group", "Cluster", "TransactionalId", "DelegationToken", "User"];
const OPERATIONS = ["Unknown", "Any", "All", "Read", "Write", "Create", "Delete", "Alter", "Describe", "ClusterAction",
  "DescribeConfigs", "AlterConfigs", "IdempotentWrite", "CreateTokens", "DescribeTokens", "TwoPhaseCommit"];

/** @returns {Page} */
export function aclsPage() {
  const remark = stack();
  /** @type {Table<Acl & AclResource>} */
  const table = new Table("All ACLs", "There is no ACL.", [
    {title: "Principal", value: (a) => a.principal, style: "wrap"},
    {title: "Permission", value: (a) => a.permissionType === ALLOW ? "Allow" : "Deny",
      show: (a) => a.permissionType === ALLOW ? badge("Allow", "good") : badge("Deny", "bad")},
    {title: "Operation", value: (a) => OPERATIONS[a.operation]},
    {title: "Resource", value: (a) => RESOURCES[a.resourceType]},
    {title: "Name", value: (a) => a.resourceName, style: "wrap",
      show: (a) => [a.resourceName, " ", a.patternType === PREFIXED && badge("prefix")]},
    {title: "Host", value: (a) => a.host},
  ]);
  return {
    title: "ACLs",
    parts: [remark, table.element],
    refreshMs: 0,
    async load() {
      const r = await kafka("DescribeAcls", {
        resourceTypeFilter: ANY, resourceNameFilter: null, patternTypeFilter: ANY, principalFilter: null,
        hostFilter: null, operation: ANY, permissionType: ANY,
      });
      if (r.errorCode === SECURITY_DISABLED) {
        update(remark, notice("", "This node has no authorizer, so every client may do everything."));
        table.element.hidden = true;
        return;
      }
      check(r.errorCode, "list the ACLs");
      table.show(r.resources.flatMap((resource) => resource.acls.map((acl) => ({...resource, ...acl}))));
    },
  };
}
