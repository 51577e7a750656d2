/**
 * The admission plugin for federated objects. A new workload that a propagation policy selects runs nothing until it is
 * placed: the cluster's leader then assigns this cluster's share, or lets the workload run only here if no majority of
 * the clusters responds. While a policy suspends propagation, writes do not change the share that runs here. Users'
 * changes to a propagated copy are recorded on that copy.
 */
import {
  findGoverningPropagationPolicy,
  isPropagationSuspended,
  type PropagationPolicySelectors,
} from '#src/api/policy-selection.ts';
import { EDITABLE_PROPAGATED_KINDS, nextPropagatedEditsAnnotation } from '#src/api/copy-changes.ts';
import { localClusterView, buildRunNoPodsSpecPatch } from '#src/api/local-share.ts';
import { deepEqual } from '#src/api/object.ts';
import { computeMergePatch } from '#src/api/patch/merge-patch.ts';
import { ValidationCauses } from '#src/api/validation/causes.ts';
import { invalidObjectError } from '#src/api/validation.ts';
import {
  ACCEPTED_EDITS_ANNOTATION,
  FEDERATION_FIELD_MANAGER,
  FEDERATION_LOCAL_SHARE_ANNOTATION,
  FEDERATION_LOCAL_STATUS_ANNOTATION,
  OWNER_CLUSTER_LABEL,
  PROPAGATED_EDITS_ANNOTATION,
} from '#src/api/well-known.ts';
import type { NamedObject } from '../reads/raw.ts';
import type { AdmissionAttributes, AdmissionPlugin } from './attributes.ts';

const GROUP = 'policy.karmada.io';
const POLICIES = ['propagationpolicies', 'clusterpropagationpolicies'];
/** The namespaced policy resources. */
const NAMESPACED = ['propagationpolicies', 'overridepolicies'];
const MARKS = [FEDERATION_LOCAL_SHARE_ANNOTATION, FEDERATION_LOCAL_STATUS_ANNOTATION];

export const federationAdmissionPlugin: AdmissionPlugin = {
  name: 'Federation',
  mutate(attributes) {
    const { operation, kind, object, old, subresource, options } = attributes;
    if (object === undefined || subresource === 'status') return;
    if (operation === 'CREATE') {
      if (subresource === '' && kind.custom === undefined && waitsForPlacement(attributes, object))
        annotate(object, FEDERATION_LOCAL_SHARE_ANNOTATION, JSON.stringify({ spec: buildRunNoPodsSpecPatch(object) }));
    } else if (old !== undefined) {
      const manager = options['fieldManager'];
      if (manager !== FEDERATION_FIELD_MANAGER) keepMarks(attributes, object, old);
      if (kind.custom === undefined && isHeld(attributes, object, old)) holdHere(object, old);
      if (
        old.metadata.labels?.[OWNER_CLUSTER_LABEL] !== undefined &&
        kind.custom === undefined &&
        EDITABLE_PROPAGATED_KINDS.has(kind.kind)
      )
        annotate(
          object,
          PROPAGATED_EDITS_ANNOTATION,
          nextPropagatedEditsAnnotation(old, object, { manager, isScaled: subresource === 'scale' }),
        );
    }
  },
  validate(attributes) {
    const { kind, operation, subresource } = attributes;
    const isPolicy = kind.group === GROUP && NAMESPACED.includes(kind.resource);
    if (isPolicy && operation !== 'DELETE' && subresource === '') requireOwnNamespace(attributes);
    return undefined;
  },
};

interface Policy extends NamedObject {
  spec?: { resourceSelectors?: { namespace?: string }[] };
}

/**
 * Requires a namespaced policy to select only objects in its own namespace. A violating policy that an earlier release
 * accepted can still be changed in its other fields.
 */
function requireOwnNamespace({ kind, name, namespace, object, old }: AdmissionAttributes): void {
  const selectors = (object as Policy | undefined)?.spec?.resourceSelectors;
  // Malformed selectors are left to schema validation.
  if (!Array.isArray(selectors)) return;
  if (old !== undefined && deepEqual((old as Policy).spec?.resourceSelectors, selectors)) return;
  const causes = new ValidationCauses();
  for (const [i, selector] of selectors.entries()) {
    const other = (selector as { namespace?: string } | null)?.namespace ?? '';
    if (other === '' || other === namespace) continue;
    const detail = `a ${kind.kind} selects objects of its own namespace, "${namespace}"; a Cluster${kind.kind} selects those of others`;
    causes.invalid(`spec.resourceSelectors[${i}].namespace`, other, detail);
  }
  if (causes.list.length > 0) throw invalidObjectError(kind, name, causes.list);
}

/**
 * Whether a change to this cluster's share of a federated object must wait, because the policy suspends propagation to
 * this cluster.
 */
function isHeld(attributes: AdmissionAttributes, object: NamedObject, old: NamedObject): boolean {
  const { core, view } = attributes;
  if (core.isFederated?.(view) !== true || Object.keys(buildRunNoPodsSpecPatch(object)).length === 0) return false;
  if (object.metadata.labels?.[OWNER_CLUSTER_LABEL] !== undefined) return false;
  const [before, now] = [old, object].map((one) => (one as { spec?: unknown }).spec);
  if (deepEqual(before, now)) return false;
  const policy = policyFor(attributes, object);
  return policy !== undefined && isPropagationSuspended(policy.spec, ownName(attributes));
}

/** Returns the name by which other clusters know this one (KEP-2149). */
function ownName({ core, view }: AdmissionAttributes): string | undefined {
  const kind = core.kinds.find({ group: 'about.k8s.io', version: 'v1beta1', resource: 'clusterproperties' });
  const property = kind && core.objectCache.one(view, kind, undefined, 'id.k8s.io');
  return (property as { spec?: { value?: string } } | undefined)?.spec?.value;
}

function holdHere(object: NamedObject, old: NamedObject): void {
  const [wanted, running] = [object, localClusterView(old)].map((one) => (one as { spec?: object }).spec);
  annotate(
    object,
    FEDERATION_LOCAL_SHARE_ANNOTATION,
    JSON.stringify({ spec: computeMergePatch(wanted, running) ?? {} }),
  );
  const { status } = old as { status?: object };
  // An object that has so far run only in this cluster keeps its status, as the status of this cluster's share.
  if (old.metadata.annotations?.[FEDERATION_LOCAL_SHARE_ANNOTATION] === undefined && status !== undefined)
    annotate(object, FEDERATION_LOCAL_STATUS_ANNOTATION, JSON.stringify(status));
}

/**
 * Restores the federation's annotations, which `kubectl replace` omits. Without them the object would run here with the
 * replicas of all clusters.
 */
function keepMarks({ core, view }: AdmissionAttributes, object: NamedObject, old: NamedObject): void {
  // The stored value of this annotation is kept, because with an older value an edit to a propagated copy would be
  // applied twice.
  const taken = old.metadata.annotations?.[ACCEPTED_EDITS_ANNOTATION];
  if (taken !== undefined && core.isFederated?.(view) === true) annotate(object, ACCEPTED_EDITS_ANNOTATION, taken);
  const lost = MARKS.filter(
    (name) => old.metadata.annotations?.[name] !== undefined && object.metadata.annotations?.[name] === undefined,
  );
  const home = old.metadata.labels?.[OWNER_CLUSTER_LABEL];
  const isHomeLost = home !== undefined && object.metadata.labels?.[OWNER_CLUSTER_LABEL] !== home;
  if ((lost.length === 0 && !isHomeLost) || core.isFederated?.(view) !== true) return;
  for (const name of lost) annotate(object, name, old.metadata.annotations?.[name]);
  if (isHomeLost)
    object.metadata = { ...object.metadata, labels: { ...object.metadata.labels, [OWNER_CLUSTER_LABEL]: home } };
}

function waitsForPlacement(attributes: AdmissionAttributes, object: NamedObject): boolean {
  const { core, view } = attributes;
  const { labels, annotations } = object.metadata;
  if (core.isFederated?.(view) !== true || Object.keys(buildRunNoPodsSpecPatch(object)).length === 0) return false;
  if (labels?.[OWNER_CLUSTER_LABEL] !== undefined || annotations?.[FEDERATION_LOCAL_SHARE_ANNOTATION] !== undefined)
    return false;
  return policyFor(attributes, object) !== undefined;
}

function policyFor(
  { core, view, namespace }: AdmissionAttributes,
  object: NamedObject,
): PropagationPolicySelectors | undefined {
  const policies = POLICIES.flatMap((resource) => {
    const kind = core.kinds.find({ group: GROUP, version: 'v1alpha1', resource });
    return kind === undefined ? [] : (core.objectCache.all(view, kind) as unknown as PropagationPolicySelectors[]);
  });
  const placed = namespace === undefined ? object : { ...object, metadata: { ...object.metadata, namespace } };
  return findGoverningPropagationPolicy(placed, policies);
}

function annotate(object: NamedObject, name: string, value: string | undefined): void {
  const { [name]: before, ...annotations } = object.metadata.annotations ?? {};
  if (before === value) return;
  object.metadata = {
    ...object.metadata,
    annotations: value === undefined ? annotations : { ...annotations, [name]: value },
  };
}
