/**
 * The stage of a write that keeps out what this cluster cannot hold: the fields of disabled features, and, during an
 * upgrade, what the nodes of the earlier release do not know. The tables are in src/api/versions/.
 */
import type { Node } from '#src/api/objects/node.ts';
import { invalidObjectError } from '#src/api/validation.ts';
import { ValidationCauses } from '#src/api/validation/causes.ts';
import { ADDED_KINDS, findAddedFields } from '#src/api/versions/additions.ts';
import { DISABLED_FIELD_SEARCH } from '#src/api/versions/disabled-fields.ts';
import { type ApiWriteDraft, isExternalWrite, requireBuiltInKind } from '../admission/attributes.ts';
import type { RegistryCoreSubset } from '../core.ts';
import { forbiddenError } from '../refusals.ts';

type Draft = ApiWriteDraft<RegistryCoreSubset<'objectCache'>>;

const NODES = requireBuiltInKind('', 'v1', 'nodes');
const WARNINGS_MAX = 20;

/** Changes the object in place. @throws ApiError 422 for a protecting field, 403 while the cluster is being upgraded. */
export function applyVersionGates(draft: Draft): void {
  if (draft.kind.custom !== undefined) return;
  dropDisabledFields(draft);
  holdBackAdditions(draft);
}

function dropDisabledFields({ kind, name: objectName, result, warnings }: Draft): void {
  const found = DISABLED_FIELD_SEARCH.find(kind.typeName, result);
  if (found.length === 0) return;
  const causes = new ValidationCauses();
  for (const { path, parent, name, entry } of found) {
    const value = parent[name];
    const why = `the Kubernetes feature ${entry.gate} is not enabled`;
    // Go clients send a struct even if nobody has set it.
    const isEmpty = typeof value === 'object' && Object.keys(value ?? {}).length === 0;
    if (!isEmpty && entry.instead !== undefined && value !== entry.harmless)
      causes.forbidden(path, `${why}; ${entry.instead}`);
    else delete parent[name];
    if (!isEmpty && warnings.length < WARNINGS_MAX) warnings.push(`${path}: dropped, because ${why}`);
  }
  if (causes.list.length > 0) throw invalidObjectError(kind, objectName, causes.list);
}

function holdBackAdditions(draft: Draft): void {
  const { kind, result, old } = draft;
  const kindSince = old === undefined ? ADDED_KINDS[kind.kind] : undefined;
  if (kindSince !== undefined) requireUpgradedNodes(draft, `a ${kind.kind}`, kindSince);
  const found = findAddedFields(kind, result);
  if (found.length === 0) return;
  // An object that already has such a field must stay writable, for example when an old machine returns.
  const stored = new Set(old === undefined ? [] : findAddedFields(kind, old).map(({ entry }) => entry));
  for (const { path, parent, name, entry } of found) {
    if (stored.has(entry)) continue;
    const what = 'value' in entry ? `${path}: ${String(entry.value)}` : path;
    const isInternal = !isExternalWrite(draft) && !('value' in entry);
    if (isInternal && path.startsWith('status.')) {
      // Controllers and kubelets report such a field again after the upgrade, and the rest of their status is needed now.
      if (nodeOlderThan(draft, entry.since) !== undefined) delete parent[name];
      continue;
    }
    // A controller copies a template that is stored already. A refusal would leave lost Pods unreplaced, and a
    // ReplicaSet without the field would never match its Deployment, which would make new ones without end.
    const isCopy = isInternal && result.metadata.ownerReferences?.some(({ controller }) => controller) === true;
    if (!isCopy) requireUpgradedNodes(draft, what, entry.since);
  }
}

function requireUpgradedNodes(draft: Draft, what: string, minor: number): void {
  const node = nodeOlderThan(draft, minor);
  if (node === undefined) return;
  const { name } = node.metadata;
  const problem = `${what} needs Kubernetes 1.${minor} on all nodes, and ${name} runs ${node.status?.nodeInfo?.kubeletVersion}`;
  throw forbiddenError(draft.kind, draft.name, `${problem}; finish the upgrade, or remove that node if it is gone`);
}

/** Kubernetes' own kubelets do not count: they serve no API and run no controllers. */
function nodeOlderThan({ core, view }: Draft, minor: number): Node | undefined {
  return (core.objectCache.all(view, NODES) as readonly Node[]).find(({ status }) => {
    const served = /^v1\.(\d+)\.\d+\+kontiki/.exec(status?.nodeInfo?.kubeletVersion ?? '')?.[1];
    return served !== undefined && Number(served) < minor;
  });
}
