/**
 * Converts an object to the form in which its owner cluster sends it to others, without the fields that a cluster adds
 * by itself.
 */
import type { KubeObject } from '#src/api/object.ts';
import {
  ACCEPTED_EDITS_ANNOTATION,
  DEPLOYMENT_REVISION_ANNOTATION,
  FEDERATION_LOCAL_SHARE_ANNOTATION,
  FEDERATION_LOCAL_STATUS_ANNOTATION,
  LAST_APPLIED_ANNOTATION,
  PROPAGATED_EDITS_ANNOTATION,
} from '#src/api/well-known.ts';

/**
 * The annotation on an object that was a copy until this cluster or its owner cluster left the federation. If both
 * clusters are in one federation again, the object becomes a copy again.
 */
export const FORMER_OWNER_CLUSTER_ANNOTATION = 'kontiki/former-home';

const OWN_ANNOTATIONS = new Set([
  PROPAGATED_EDITS_ANNOTATION,
  FORMER_OWNER_CLUSTER_ANNOTATION,
  FEDERATION_LOCAL_SHARE_ANNOTATION,
  FEDERATION_LOCAL_STATUS_ANNOTATION,
  ACCEPTED_EDITS_ANNOTATION,
  LAST_APPLIED_ANNOTATION,
  DEPLOYMENT_REVISION_ANNOTATION,
]);

interface Fields extends KubeObject {
  spec?: Record<string, unknown>;
  status?: unknown;
  secrets?: unknown;
}

type Clean = (object: Fields) => Fields;

const without =
  (...fields: string[]): Clean =>
  (object) => ({
    ...object,
    spec: Object.fromEntries(Object.entries(object.spec ?? {}).filter(([name]) => !fields.includes(name))),
  });

const JOB_LABELS = /(^|\/)(controller-uid|job-name)$/u;

/** Removes the Job's uid from its selector and labels, because it differs for each copy. */
function withoutUid(object: Fields): Fields {
  const { selector, template, ...spec } = object.spec as {
    selector?: unknown;
    template?: KubeObject;
    manualSelector?: boolean;
  };
  if (spec.manualSelector === true || selector === undefined) return object;
  const labels = Object.entries(template?.metadata?.labels ?? {}).filter(([name]) => !JOB_LABELS.test(name));
  const metadata = { ...template?.metadata, labels: Object.fromEntries(labels) };
  return { ...object, spec: { ...spec, template: { ...template, metadata } } };
}

function withoutAddresses(object: Fields): Fields {
  const { clusterIP, ports, ...spec } = object.spec as { clusterIP?: string; ports?: Record<string, unknown>[] };
  const rest = without('clusterIPs', 'healthCheckNodePort')({ ...object, spec });
  return {
    ...rest,
    spec: {
      ...rest.spec,
      ...(clusterIP === 'None' ? { clusterIP } : {}),
      ...(ports === undefined ? {} : { ports: ports.map(({ nodePort: _own, ...port }) => port) }),
    },
  };
}

const CLEAN: Record<string, Clean> = {
  Job: withoutUid,
  Service: withoutAddresses,
  Pod: without('nodeName'),
  PersistentVolumeClaim: without('volumeName'),
  ServiceAccount: ({ secrets: _own, ...object }) => object,
};

export function toPropagatedForm(object: KubeObject): KubeObject {
  const { status: _own, ...fields } = object as Fields;
  const { name, namespace, labels, annotations } = object.metadata ?? {};
  const kept = Object.entries(annotations ?? {}).filter(([key]) => !OWN_ANNOTATIONS.has(key));
  const sent: Fields = {
    ...fields,
    metadata: {
      ...(name === undefined ? {} : { name }),
      ...(namespace === undefined ? {} : { namespace }),
      ...(labels === undefined ? {} : { labels }),
      ...(kept.length === 0 ? {} : { annotations: Object.fromEntries(kept) }),
    },
  };
  return CLEAN[object.kind ?? '']?.(sent) ?? sent;
}
