/**
 * Writes cluster-config/manifests/volume-snapshots.jsonl: the definitions of volume snapshots that every cluster starts with. Run
 * it after a change of the tables here: `npm run generate`.
 */
import { writeFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import type { JsonSchema } from '#src/api/custom/schema.ts';
import { VOLUME_SNAPSHOT_API_GROUP } from '#src/api/snapshots.ts';
import type { KubeObject } from '#src/api/object.ts';
import type { PrinterColumn } from '#src/api/custom/definition.ts';
import { oneOf, record, rule } from '../gateway-api/parts.ts';

export const FILE = fileURLToPath(new URL('../../../cluster-config/manifests/volume-snapshots.jsonl', import.meta.url));
const ANNOTATIONS = {
  'api-approved.kubernetes.io': 'https://github.com/kubernetes-csi/external-snapshotter/pull/814',
  // Distinguishes the built-in CRDs from those that users have installed (src/server/registry/extensions/shipped-definitions.ts).
  'kontiki/given': 'true',
  // Raise it with every change, or existing clusters keep their definitions.
  'kontiki/revision': '1',
};
/**
 * Kontiki owns only its marker annotation, so that a user who installs their own CRDs by server-side apply or Helm
 * takes over the other fields without a conflict.
 */
const MANAGED_FIELDS = [
  {
    manager: 'kontiki',
    operation: 'Update',
    apiVersion: 'apiextensions.k8s.io/v1',
    fieldsType: 'FieldsV1',
    fieldsV1: { 'f:metadata': { 'f:annotations': { 'f:kontiki/given': {} } } },
  },
];

const TEXT: JsonSchema = { type: 'string' };
const TIME: JsonSchema = { type: 'string', format: 'date-time' };
const LONG: JsonSchema = { type: 'integer', format: 'int64' };
const POLICY = oneOf('Delete', 'Retain');
const ERROR = record({ message: TEXT, time: TIME });
const AMOUNT = String.raw`(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))`;
const QUANTITY: JsonSchema = {
  type: 'string',
  pattern: String.raw`^(\+|-)?${AMOUNT}(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?${AMOUNT}))?$`,
  'x-kubernetes-int-or-string': true,
};

const fixed = (name: string): JsonSchema => ({
  ...TEXT,
  'x-kubernetes-validations': [rule(`${name} cannot be changed`, 'self == oldSelf')],
});
/** Builds a schema in which exactly one of two fields is set and cannot be changed later. */
const either = (one: string, other: string): JsonSchema =>
  record(
    { [one]: fixed(one), [other]: fixed(other) },
    rule(`${one} cannot be taken away`, `!has(oldSelf.${one}) || has(self.${one})`),
    rule(`${other} cannot be taken away`, `!has(oldSelf.${other}) || has(self.${other})`),
    rule(`exactly one of ${one} and ${other} must be set`, `has(self.${one}) != has(self.${other})`),
  );
const REFERENCE: JsonSchema = {
  ...record(
    Object.fromEntries(
      ['apiVersion', 'fieldPath', 'kind', 'name', 'namespace', 'resourceVersion', 'uid'].map((name) => [name, TEXT]),
    ),
    rule('volumeSnapshotRef needs name and namespace', 'has(self.name) && has(self.__namespace__)'),
  ),
  'x-kubernetes-map-type': 'atomic',
};

const column = (name: string, jsonPath: string, type = 'string'): PrinterColumn => ({ name, type, jsonPath });
const AGE = column('Age', '.metadata.creationTimestamp', 'date');

interface Row {
  kind: string;
  shortNames: string[];
  scope: 'Cluster' | 'Namespaced';
  schema: Record<string, JsonSchema>;
  columns: PrinterColumn[];
}

const TABLE: Row[] = [
  {
    kind: 'VolumeSnapshotClass',
    shortNames: ['vsclass', 'vsclasses'],
    scope: 'Cluster',
    schema: { 'deletionPolicy!': POLICY, 'driver!': TEXT, parameters: { type: 'object', additionalProperties: TEXT } },
    columns: [column('Driver', '.driver'), column('DeletionPolicy', '.deletionPolicy'), AGE],
  },
  {
    kind: 'VolumeSnapshotContent',
    shortNames: ['vsc', 'vscs'],
    scope: 'Cluster',
    schema: {
      'spec!': record(
        {
          'deletionPolicy!': POLICY,
          'driver!': TEXT,
          'source!': either('snapshotHandle', 'volumeHandle'),
          sourceVolumeMode: fixed('sourceVolumeMode'),
          volumeSnapshotClassName: TEXT,
          'volumeSnapshotRef!': REFERENCE,
        },
        rule('sourceVolumeMode cannot be taken away', '!has(oldSelf.sourceVolumeMode) || has(self.sourceVolumeMode)'),
      ),
      status: record({
        creationTime: LONG,
        error: ERROR,
        readyToUse: { type: 'boolean' },
        restoreSize: { ...LONG, minimum: 0 },
        snapshotHandle: TEXT,
        volumeGroupSnapshotHandle: TEXT,
      }),
    },
    columns: [
      column('ReadyToUse', '.status.readyToUse', 'boolean'),
      column('RestoreSize', '.status.restoreSize', 'integer'),
      column('DeletionPolicy', '.spec.deletionPolicy'),
      column('Driver', '.spec.driver'),
      column('VolumeSnapshotClass', '.spec.volumeSnapshotClassName'),
      column('VolumeSnapshot', '.spec.volumeSnapshotRef.name'),
      column('VolumeSnapshotNamespace', '.spec.volumeSnapshotRef.namespace'),
      AGE,
    ],
  },
  {
    kind: 'VolumeSnapshot',
    shortNames: ['vs'],
    scope: 'Namespaced',
    schema: {
      'spec!': record({
        'source!': either('persistentVolumeClaimName', 'volumeSnapshotContentName'),
        volumeSnapshotClassName: {
          ...TEXT,
          'x-kubernetes-validations': [
            rule('volumeSnapshotClassName is a name; leave it out for the default class', 'size(self) > 0'),
          ],
        },
      }),
      status: record({
        boundVolumeSnapshotContentName: TEXT,
        creationTime: TIME,
        error: ERROR,
        readyToUse: { type: 'boolean' },
        restoreSize: QUANTITY,
        volumeGroupSnapshotName: TEXT,
      }),
    },
    columns: [
      column('ReadyToUse', '.status.readyToUse', 'boolean'),
      column('SourcePVC', '.spec.source.persistentVolumeClaimName'),
      column('SourceSnapshotContent', '.spec.source.volumeSnapshotContentName'),
      column('RestoreSize', '.status.restoreSize'),
      column('SnapshotClass', '.spec.volumeSnapshotClassName'),
      column('SnapshotContent', '.status.boundVolumeSnapshotContentName'),
      column('CreationTime', '.status.creationTime', 'date'),
      AGE,
    ],
  },
];

function definitionOf({ kind, shortNames, scope, schema, columns }: Row): KubeObject & { spec: object } {
  const singular = kind.toLowerCase();
  const plural = singular.endsWith('s') ? `${singular}es` : `${singular}s`;
  const openAPIV3Schema = record({ apiVersion: TEXT, kind: TEXT, metadata: { type: 'object' }, ...schema });
  return {
    apiVersion: 'apiextensions.k8s.io/v1',
    kind: 'CustomResourceDefinition',
    metadata: {
      name: `${plural}.${VOLUME_SNAPSHOT_API_GROUP}`,
      annotations: ANNOTATIONS,
      managedFields: MANAGED_FIELDS,
    },
    spec: {
      group: VOLUME_SNAPSHOT_API_GROUP,
      names: { kind, listKind: `${kind}List`, plural, singular, shortNames },
      scope,
      versions: [
        {
          name: 'v1',
          served: true,
          storage: true,
          schema: { openAPIV3Schema },
          ...(schema['status'] === undefined ? {} : { subresources: { status: {} } }),
          additionalPrinterColumns: columns,
        },
      ],
    },
  };
}

export const definitions = (): KubeObject[] => TABLE.map(definitionOf);

/** Returns the file's text, with one line per CRD, as in the Gateway API manifest. */
export const fileText = (): string =>
  definitions()
    .map((one) => `${JSON.stringify(one)}\n`)
    .join('');

if (import.meta.main) writeFileSync(FILE, fileText());
