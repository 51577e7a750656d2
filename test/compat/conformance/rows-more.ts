/**
 * The conformance table's rows for DaemonSets, admission, custom resources and quotas, under their upstream names. If a
 * test needs a Pod, its row says what replaces the Pod.
 */
import { APPS_ROWS } from './rows-apps.ts';
import { BATCH_ROWS } from './rows-batch.ts';
import type { Row } from './table.ts';

const WEBHOOK = '[sig-api-machinery] AdmissionWebhook [Privileged:ClusterAdmin]';
const CRD = '[sig-api-machinery] CustomResourceDefinition resources [Privileged:ClusterAdmin]';
const OPENAPI = '[sig-api-machinery] CustomResourcePublishOpenAPI [Privileged:ClusterAdmin]';
const POLICY = '[sig-api-machinery] ValidatingAdmissionPolicy [Privileged:ClusterAdmin]';

const row = (name: string, checks: string[], skips: string[] = []): Row => ({ name, checks, skips });

const DAEMON = '[sig-apps] Daemon set [Serial]';

export const DAEMON_ROWS = {
  simple: row(`${DAEMON} should run and stop simple daemon`, ['a Pod on every node; one that is deleted comes back']),
  complex: row(`${DAEMON} should run and stop complex daemon`, [
    'a node gets its Pod with a label and loses it with another one; then the selector follows the label',
  ]),
  retry: row(`${DAEMON} should retry creating failed daemon pods`, ['a Pod whose phase is Failed goes, another comes']),
  update: row(`${DAEMON} should update pod when spec was updated and update strategy is RollingUpdate`, [
    'a new image on every node; the labels of Pods and of both revisions',
  ]),
  rollback: row(`${DAEMON} should rollback without unnecessary restarts`, [
    'in the middle of a rollout that does not go on; Pods that it had not reached stay',
  ]),
  status: row(`${DAEMON} should verify changes to a daemon set status`, [
    'a condition by update and by patch of /status stays',
  ]),
} satisfies Record<string, Row>;

export const WEBHOOK_ROWS = {
  listMutating: row(`${WEBHOOK} listing mutating webhooks should work`, [
    'ten by label; the object is changed; after deletecollection it is not',
  ]),
  listValidating: row(`${WEBHOOK} listing validating webhooks should work`, [
    'ten by label; the object is refused; after deletecollection it is not',
  ]),
  updateMutating: row(`${WEBHOOK} patching/updating a mutating webhook should work`, [
    'without CREATE in its rules by update nothing is changed, with it by patch it is',
  ]),
  updateValidating: row(`${WEBHOOK} patching/updating a validating webhook should work`, [
    'without CREATE in its rules by update nothing is refused, with it by patch it is',
  ]),
  mutatingConditions: row(
    `${WEBHOOK} should be able to create and update mutating webhook configurations with match conditions`,
    ['the conditions are kept, and those of an update'],
  ),
  validatingConditions: row(
    `${WEBHOOK} should be able to create and update validating webhook configurations with match conditions`,
    ['the conditions are kept, and those of an update'],
  ),
  badMutatingConditions: row(`${WEBHOOK} should reject mutating webhook configurations with invalid match conditions`, [
    '422 that says: compilation failed',
  ]),
  badValidatingConditions: row(
    `${WEBHOOK} should reject validating webhook configurations with invalid match conditions`,
    ['422 that says: compilation failed'],
  ),
  denyAttach: row(`${WEBHOOK} should be able to deny attaching pod`, ['CONNECT of pods/attach is shown and refused']),
  denyCustom: row(`${WEBHOOK} should be able to deny custom resource creation, update and deletion`, [
    'each is refused',
  ]),
  denyPods: row(`${WEBHOOK} should be able to deny pod and configmap creation`, [
    'create, update and patch that do not comply are refused, and what the webhook hangs at; a namespace that the selector leaves out is not concerned',
  ]),
  denyDefinition: row(`${WEBHOOK} should deny crd creation`, ['refused']),
  discovery: row(`${WEBHOOK} should include webhook resources in discovery documents`, [
    'group, version and both resources',
  ]),
  timeout: row(`${WEBHOOK} should honor timeout`, [
    'refused after its timeout when it fails closed, let through when failures are ignored; a longer timeout, and the default, wait for it',
  ]),
  mutateInOrder: row(`${WEBHOOK} should mutate configmap`, ['the second sees what the first has made']),
  mutateCustom: row(`${WEBHOOK} should mutate custom resource`, ['changed']),
  mutatePruned: row(`${WEBHOOK} should mutate custom resource with pruning`, [
    'what the schema does not have is not kept',
  ]),
  mutateNamed: row(`${WEBHOOK} should mutate everything except 'skip-me' configmaps`, ['a matchCondition by name']),
  mutateDefaults: row(`${WEBHOOK} should mutate pod and apply defaults after mutation`, [
    'an init container is added, its terminationMessagePolicy defaulted',
  ]),
  notItself: row(`${WEBHOOK} should not be able to mutate or prevent deletion of webhook configuration objects`, [
    'neither happens',
  ]),
  failClosed: row(`${WEBHOOK} should unconditionally reject operations on fail closed webhook`, [
    'what cannot be called refuses',
  ]),
} satisfies Record<string, Row>;

export const POLICY_ROWS = {
  policy: row(`${POLICY} should validate against a Deployment`, [
    'its status has no type warnings; refused by the expression, let through otherwise',
  ]),
  variables: row(`${POLICY} should allow expressions to refer variables.`, [
    'its status has no type warnings; variables that build on each other',
  ]),
} satisfies Record<string, Row>;

export const CUSTOM_ROWS = {
  watch: row(
    '[sig-api-machinery] CustomResourceDefinition Watch [Privileged:ClusterAdmin] CustomResourceDefinition Watch watch on custom resource definition objects',
    ['custom resources: ADDED, MODIFIED, DELETED'],
  ),
  create: row(`${CRD} Simple CustomResourceDefinition creating/deleting custom resource definition objects works`, [
    'created, deleted',
  ]),
  status: row(
    `${CRD} Simple CustomResourceDefinition getting/updating/patching custom resource definition status sub-resource works`,
    ['get, update and patch of /status show in later reads'],
  ),
  list: row(`${CRD} Simple CustomResourceDefinition listing custom resource definition objects works`, [
    'ten by label; deletecollection deletes only those',
  ]),
  defaulting: row(`${CRD} custom resource defaulting for requests and from storage works`, [
    'a default that comes later shows in what was stored; an old one that was written stays',
  ]),
  discovery: row(`${CRD} should include custom resource definition resources in discovery documents`, [
    'group, version and resource in each document',
  ]),
  notServed: row(`${OPENAPI} removes definition from spec when one version gets changed to not be served`, [
    'both versions are published, then one, in OpenAPI v2 and v3',
  ]),
  renamed: row(`${OPENAPI} updates the published spec when one version gets renamed`, [
    'the new name is published, the old one gone, in OpenAPI v2 and v3',
  ]),
  preservingRoot: row(`${OPENAPI} works for CRD preserving unknown fields at the schema root`, [
    'unknown fields are taken and kept; kubectl create, replace, apply, delete and explain',
  ]),
  preservingEmbedded: row(`${OPENAPI} works for CRD preserving unknown fields in an embedded object`, [
    'unknown fields are taken and kept there; kubectl create, replace, apply, delete and explain',
  ]),
  withSchema: row(`${OPENAPI} works for CRD with validation schema`, [
    'published; unknown and missing properties are refused; kubectl create and apply the same, kubectl explain of a property, and of one that is not there',
  ]),
  withoutSchema: row(`${OPENAPI} works for CRD without validation schema`, [
    'unknown fields of the object are kept; kubectl create, replace, apply, delete and explain',
  ]),
  groups: row(`${OPENAPI} works for multiple CRDs of different groups`, ['both published']),
  kinds: row(`${OPENAPI} works for multiple CRDs of same group and version but different kinds`, ['both published']),
  versions: row(`${OPENAPI} works for multiple CRDs of same group but different versions`, ['both published']),
  unknownWithoutSchema: row(
    '[sig-api-machinery] FieldValidation should create/apply a CR with unknown fields for CRD with no validation schema',
    ['server-side apply with Strict succeeds'],
  ),
  validWithSchema: row(
    '[sig-api-machinery] FieldValidation should create/apply a valid CR for CRD with validation schema',
    ['server-side apply with Strict succeeds'],
  ),
  extraWithSchema: row(
    '[sig-api-machinery] FieldValidation should create/apply an invalid CR with extra properties for CRD with validation schema',
    ['refused; the message names the field'],
  ),
  duplicates: row(
    '[sig-api-machinery] FieldValidation should detect duplicates in a CR when preserving unknown fields',
    ['400 that names the field'],
  ),
  aggregatedDiscovery: row(
    '[sig-api-machinery] AggregatedDiscovery should support aggregated discovery interface for CRDs',
    ["the resource is in the document; client-go finds it, as kubectl's"],
  ),
  rawAggregatedDiscovery: row(
    '[sig-api-machinery] AggregatedDiscovery should support raw aggregated discovery request for CRDs',
    ['the resource is in the document of v2 and v2beta1'],
  ),
} satisfies Record<string, Row>;

const QUOTA = '[sig-api-machinery] ResourceQuota';
const lifeOf = (what: string): Row =>
  row(`${QUOTA} should create a ResourceQuota and capture the life of a ${what}.`, [
    'counted when made, given back when gone',
  ]);

export const QUOTA_ROWS = {
  configMap: lifeOf('configMap'),
  secret: lifeOf('secret'),
  service: lifeOf('service'),
  replicaSet: lifeOf('replica set'),
  controller: lifeOf('replication controller'),
  pod: row(`${QUOTA} should create a ResourceQuota and capture the life of a pod.`, [
    'cpu and memory are counted; beyond the quota 403; requests cannot be changed; given back when gone',
  ]),
  calculated: row(`${QUOTA} should create a ResourceQuota and ensure its status is promptly calculated.`, [
    'hard and used in its status',
  ]),
  updateDelete: row(`${QUOTA} should be able to update and delete ResourceQuota.`, ['updated, deleted, 404']),
  lifecycle: row(`${QUOTA} should manage the lifecycle of a ResourceQuota`, [
    'create, list by label over all, patch, deletecollection',
  ]),
  status: row(`${QUOTA} should apply changes to a resourcequota status`, [
    'update and patch of /status; the spec stays',
  ]),
  bestEffort: row(`${QUOTA} should verify ResourceQuota with best effort scope.`, [
    'each Pod is counted by the quota of its scope alone',
  ]),
  terminating: row(`${QUOTA} should verify ResourceQuota with terminating scopes.`, [
    'each Pod is counted by the quota of its scope alone',
  ]),
} satisfies Record<string, Row>;

/** The rows that run only in a real cluster (pods.ts), where the backend is a Pod behind a Service. */
export const REAL_ROWS = {
  convertOne: row(
    '[sig-api-machinery] CustomResourceConversionWebhook [Privileged:ClusterAdmin] should be able to convert from CR v1 to CR v2',
    ['written as v1, read as v2'],
  ),
  convertList: row(
    '[sig-api-machinery] CustomResourceConversionWebhook [Privileged:ClusterAdmin] should be able to convert a non homogeneous list of CRs',
    ['one stored as v1, one as v2 after the storage version has changed; both lists'],
  ),
  aggregator: row(
    '[sig-api-machinery] Aggregator Should be able to support the 1.17 Sample API Server using the current Aggregator',
    [
      'available by discovery; objects created, listed, deleted through it, by kubectl too; status updated, patched; deletecollection by label',
    ],
    ['the real sample-apiserver; a server of ours stands in'],
  ),
  cascade: row('[sig-api-machinery] Garbage collector should delete RS created by deployment when not orphaning', [
    'Background: the ReplicaSet and its Pods go',
  ]),
  orphan: row(
    '[sig-api-machinery] Garbage collector should orphan RS created by deployment when deleteOptions.PropagationPolicy is Orphan',
    ['the ReplicaSet stays without an owner, with its Pods'],
  ),
} satisfies Record<string, Row>;

export const MORE_ROWS: Row[] = [
  ...APPS_ROWS,
  ...BATCH_ROWS,
  ...[DAEMON_ROWS, WEBHOOK_ROWS, REAL_ROWS, POLICY_ROWS, CUSTOM_ROWS, QUOTA_ROWS].flatMap((rows) =>
    Object.values(rows),
  ),
];
