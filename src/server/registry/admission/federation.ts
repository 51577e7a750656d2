/**
 * The admission plugin for federated objects. A new workload that a propagation policy selects runs nothing until it is
 * placed: the cluster's leader then gives it its share, or lets it run here alone if no majority of the clusters
 * responds. While its policy suspends it, the part that runs here stays unchanged, whatever is written. Users' changes
 * to a propagated copy are recorded on that copy.
 */
import { type Claimant, decidingPolicy, isSuspendedIn } from '#src/api/claims.ts';
import { EDITABLE, notedChanges } from '#src/api/copy-changes.ts';
import { asHere, nothingOfSpec } from '#src/api/local-share.ts';
import { deepEqual } from '#src/api/object.ts';
import { differenceOf } from '#src/api/patch/merge-patch.ts';
import { Causes } from '#src/api/validation/causes.ts';
import { invalid } from '#src/api/validation.ts';
import {
  CHANGES_ANNOTATION,
  FEDERATION_MANAGER,
  HERE_ANNOTATION,
  HOME_LABEL,
  STATUS_HERE_ANNOTATION,
  TAKEN_ANNOTATION,
} from '#src/api/well-known.ts';
import type { NamedObject } from '../raw.ts';
import type { AdmissionPlugin, Attributes } from './attributes.ts';

const GROUP = 'policy.karmada.io';
const POLICIES = ['propagationpolicies', 'clusterpropagationpolicies'];
/** The namespaced policy resources. */
const NAMESPACED = ['propagationpolicies', 'overridepolicies'];
const MARKS = [HERE_ANNOTATION, STATUS_HERE_ANNOTATION];

export const federation: AdmissionPlugin = {
  name: 'Federation',
  mutate(attributes) {
    const { operation, kind, object, old, subresource, options } = attributes;
    if (object === undefined || subresource === 'status') return;
    if (operation === 'CREATE') {
      if (subresource === '' && kind.custom === undefined && waitsForPlacement(attributes, object))
        annotate(object, HERE_ANNOTATION, JSON.stringify({ spec: nothingOfSpec(object) }));
    } else if (old !== undefined) {
      const manager = options['fieldManager'];
      if (manager !== FEDERATION_MANAGER) keepMarks(attributes, object, old);
      if (kind.custom === undefined && isHeld(attributes, object, old)) holdHere(object, old);
      if (old.metadata.labels?.[HOME_LABEL] !== undefined && kind.custom === undefined && EDITABLE.has(kind.kind))
        annotate(object, CHANGES_ANNOTATION, notedChanges(old, object, { manager, isScaled: subresource === 'scale' }));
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
function requireOwnNamespace({ kind, name, namespace, object, old }: Attributes): void {
  const selectors = (object as Policy | undefined)?.spec?.resourceSelectors;
  // Malformed selectors are left to schema validation.
  if (!Array.isArray(selectors)) return;
  if (old !== undefined && deepEqual((old as Policy).spec?.resourceSelectors, selectors)) return;
  const causes = new Causes();
  for (const [i, selector] of selectors.entries()) {
    const other = (selector as { namespace?: string } | null)?.namespace ?? '';
    if (other === '' || other === namespace) continue;
    const detail = `a ${kind.kind} selects objects of its own namespace, "${namespace}"; a Cluster${kind.kind} selects those of others`;
    causes.invalid(`spec.resourceSelectors[${i}].namespace`, other, detail);
  }
  if (causes.list.length > 0) throw invalid(kind, name, causes.list);
}

/** Whether a change to the part that runs here must wait because the policy suspends propagation to this cluster. */
function isHeld(attributes: Attributes, object: NamedObject, old: NamedObject): boolean {
  const { core, view } = attributes;
  if (core.isFederated?.(view) !== true || Object.keys(nothingOfSpec(object)).length === 0) return false;
  if (object.metadata.labels?.[HOME_LABEL] !== undefined) return false;
  const [before, now] = [old, object].map((one) => (one as { spec?: unknown }).spec);
  if (deepEqual(before, now)) return false;
  const policy = policyFor(attributes, object);
  return policy !== undefined && isSuspendedIn(policy.spec, ownName(attributes));
}

/** Returns the name by which other clusters know this one (KEP-2149). */
function ownName({ core, view }: Attributes): string | undefined {
  const kind = core.kinds.find({ group: 'about.k8s.io', version: 'v1beta1', resource: 'clusterproperties' });
  const property = kind && core.lookups.one(view, kind, undefined, 'id.k8s.io');
  return (property as { spec?: { value?: string } } | undefined)?.spec?.value;
}

function holdHere(object: NamedObject, old: NamedObject): void {
  const [wanted, running] = [object, asHere(old)].map((one) => (one as { spec?: object }).spec);
  annotate(object, HERE_ANNOTATION, JSON.stringify({ spec: differenceOf(wanted, running) ?? {} }));
  const { status } = old as { status?: object };
  // An object that has so far run only here keeps its status as this cluster's share.
  if (old.metadata.annotations?.[HERE_ANNOTATION] === undefined && status !== undefined)
    annotate(object, STATUS_HERE_ANNOTATION, JSON.stringify(status));
}

/**
 * Restores the federation's annotations, which `kubectl replace` omits. Without them the object would run here with the
 * replicas of all clusters.
 */
function keepMarks({ core, view }: Attributes, object: NamedObject, old: NamedObject): void {
  // With an older value of this annotation, a change to a propagated copy would be accepted a second time.
  const taken = old.metadata.annotations?.[TAKEN_ANNOTATION];
  if (taken !== undefined && core.isFederated?.(view) === true) annotate(object, TAKEN_ANNOTATION, taken);
  const lost = MARKS.filter(
    (name) => old.metadata.annotations?.[name] !== undefined && object.metadata.annotations?.[name] === undefined,
  );
  const home = old.metadata.labels?.[HOME_LABEL];
  const isHomeLost = home !== undefined && object.metadata.labels?.[HOME_LABEL] !== home;
  if ((lost.length === 0 && !isHomeLost) || core.isFederated?.(view) !== true) return;
  for (const name of lost) annotate(object, name, old.metadata.annotations?.[name]);
  if (isHomeLost) object.metadata = { ...object.metadata, labels: { ...object.metadata.labels, [HOME_LABEL]: home } };
}

function waitsForPlacement(attributes: Attributes, object: NamedObject): boolean {
  const { core, view } = attributes;
  const { labels, annotations } = object.metadata;
  if (core.isFederated?.(view) !== true || Object.keys(nothingOfSpec(object)).length === 0) return false;
  if (labels?.[HOME_LABEL] !== undefined || annotations?.[HERE_ANNOTATION] !== undefined) return false;
  return policyFor(attributes, object) !== undefined;
}

function policyFor({ core, view, namespace }: Attributes, object: NamedObject): Claimant | undefined {
  const policies = POLICIES.flatMap((resource) => {
    const kind = core.kinds.find({ group: GROUP, version: 'v1alpha1', resource });
    return kind === undefined ? [] : (core.lookups.all(view, kind) as unknown as Claimant[]);
  });
  const placed = namespace === undefined ? object : { ...object, metadata: { ...object.metadata, namespace } };
  return decidingPolicy(placed, policies);
}

function annotate(object: NamedObject, name: string, value: string | undefined): void {
  const { [name]: before, ...annotations } = object.metadata.annotations ?? {};
  if (before === value) return;
  object.metadata = {
    ...object.metadata,
    annotations: value === undefined ? annotations : { ...annotations, [name]: value },
  };
}
