/** Tables of volumes and storage.k8s.io. Source: Kubernetes 1.36 pkg/printers/internalversion/printers.go. */
import type { KubeObject } from '../object.ts';
import type {
  CSIDriver,
  CSINode,
  CSIStorageCapacity,
  PersistentVolume,
  PersistentVolumeClaim,
  StorageClass,
  VolumeAttachment,
  VolumeAttributesClass,
} from '../objects/storage.ts';
import {
  AGE_COLUMN,
  ageCell,
  defineColumn,
  defineTablePrinter,
  defineWideColumn,
  NAME_COLUMN,
  nameCell,
} from './printer.ts';
import {
  BETA_DEFAULT_CLASS_ANNOTATION,
  BETA_STORAGE_CLASS_ANNOTATION,
  DEFAULT_STORAGE_CLASS_ANNOTATION,
} from '../well-known.ts';

const MODES: readonly (readonly [string, string])[] = [
  ['ReadWriteOnce', 'RWO'],
  ['ReadOnlyMany', 'ROX'],
  ['ReadWriteMany', 'RWX'],
  ['ReadWriteOncePod', 'RWOP'],
];

const CAPACITY = defineColumn('Capacity', 'How much it holds.');
const ACCESS_MODES = defineColumn('Access Modes', 'How it can be mounted.');
const VOLUME_MODE = defineWideColumn('VolumeMode', 'Filesystem or Block.');
const ATTRIBUTES_CLASS = defineColumn('VolumeAttributesClass', 'Class of what can be changed while it is used.');

function modesText(modes: readonly string[] | undefined): string {
  return MODES.filter(([mode]) => modes?.includes(mode) === true)
    .map(([, short]) => short)
    .join(',');
}

function classOf(object: KubeObject, name: string | undefined): string {
  return object.metadata?.annotations?.[BETA_STORAGE_CLASS_ANNOTATION] ?? name ?? '';
}

function phaseOf(object: KubeObject, phase: string | undefined): string {
  return object.metadata?.deletionTimestamp === undefined ? (phase ?? '') : 'Terminating';
}

export const persistentVolumePrinter = defineTablePrinter<PersistentVolume>(
  [
    NAME_COLUMN,
    CAPACITY,
    ACCESS_MODES,
    defineColumn('Reclaim Policy', 'What happens to it once its claim is gone.'),
    defineColumn('Status', 'Where it is in its life.'),
    defineColumn('Claim', 'Claim that it is bound to.'),
    defineColumn('StorageClass', 'Class it is of.'),
    ATTRIBUTES_CLASS,
    defineColumn('Reason', 'Why it is in its state.'),
    AGE_COLUMN,
    VOLUME_MODE,
  ],
  (object, nowMs) => {
    const { spec = {}, status = {} } = object;
    const claim = spec.claimRef;
    return [
      nameCell(object),
      spec.capacity?.['storage'] ?? '0',
      modesText(spec.accessModes),
      spec.persistentVolumeReclaimPolicy ?? '',
      phaseOf(object, status.phase),
      claim === undefined ? '' : `${claim.namespace ?? ''}/${claim.name ?? ''}`,
      classOf(object, spec.storageClassName),
      spec.volumeAttributesClassName ?? '<unset>',
      status.reason ?? '',
      ageCell(object, nowMs),
      spec.volumeMode ?? '<unset>',
    ];
  },
);

export const volumeClaimPrinter = defineTablePrinter<PersistentVolumeClaim>(
  [
    NAME_COLUMN,
    defineColumn('Status', 'Where it is in its life.'),
    defineColumn('Volume', 'Volume that it is bound to.'),
    CAPACITY,
    ACCESS_MODES,
    defineColumn('StorageClass', 'Class it asks for.'),
    ATTRIBUTES_CLASS,
    AGE_COLUMN,
    VOLUME_MODE,
  ],
  (object, nowMs) => {
    const { spec = {}, status = {} } = object;
    const isBound = (spec.volumeName ?? '') !== '';
    return [
      nameCell(object),
      phaseOf(object, status.phase),
      spec.volumeName ?? '',
      isBound ? (status.capacity?.['storage'] ?? '0') : '',
      isBound ? modesText(status.accessModes) : '',
      classOf(object, spec.storageClassName),
      spec.volumeAttributesClassName ?? '<unset>',
      ageCell(object, nowMs),
      spec.volumeMode ?? '<unset>',
    ];
  },
);

const DEFAULT_CLASS = [DEFAULT_STORAGE_CLASS_ANNOTATION, BETA_DEFAULT_CLASS_ANNOTATION];

export const storageClassPrinter = defineTablePrinter<StorageClass>(
  [
    NAME_COLUMN,
    defineColumn('Provisioner', 'Who makes volumes of the class.'),
    defineColumn('ReclaimPolicy', 'What happens to its volumes once their claims are gone.'),
    defineColumn('VolumeBindingMode', 'When a volume is chosen or made for a claim.'),
    defineColumn('AllowVolumeExpansion', 'Whether its volumes can grow.'),
    AGE_COLUMN,
  ],
  (object, nowMs) => {
    const isDefault = DEFAULT_CLASS.some((key) => object.metadata?.annotations?.[key] === 'true');
    return [
      nameCell(object) + (isDefault ? ' (default)' : ''),
      object.provisioner ?? '',
      object.reclaimPolicy ?? 'Delete',
      object.volumeBindingMode ?? 'Immediate',
      object.allowVolumeExpansion ?? false,
      ageCell(object, nowMs),
    ];
  },
);

export const volumeAttributesClassPrinter = defineTablePrinter<VolumeAttributesClass>(
  [NAME_COLUMN, defineColumn('DriverName', 'Driver that the parameters are for.'), AGE_COLUMN],
  (object, nowMs) => [nameCell(object), object.driverName ?? '', ageCell(object, nowMs)],
);

export const volumeAttachmentPrinter = defineTablePrinter<VolumeAttachment>(
  [
    NAME_COLUMN,
    { ...defineColumn('Attacher', 'Driver that attaches.'), format: 'name' },
    defineColumn('PV', 'Volume that is attached.'),
    defineColumn('Node', 'Node it is attached to.'),
    defineColumn('Attached', 'Whether it is done.', 'boolean'),
    AGE_COLUMN,
  ],
  (object, nowMs) => [
    nameCell(object),
    object.spec?.attacher ?? '',
    object.spec?.source?.persistentVolumeName ?? '',
    object.spec?.nodeName ?? '',
    object.status?.attached ?? false,
    ageCell(object, nowMs),
  ],
);

export const csiDriverPrinter = defineTablePrinter<CSIDriver>(
  [
    NAME_COLUMN,
    defineColumn('AttachRequired', 'Whether volumes must be attached before they are mounted.', 'boolean'),
    defineColumn('PodInfoOnMount', 'Whether it is told about the Pod.', 'boolean'),
    defineColumn('StorageCapacity', 'Whether the scheduler looks at its capacity.', 'boolean'),
    defineColumn('TokenRequests', 'Audiences of the tokens it needs.'),
    defineColumn('RequiresRepublish', 'Whether mounts are renewed.', 'boolean'),
    defineColumn('Modes', 'Kinds of volumes it offers.'),
    AGE_COLUMN,
  ],
  (object, nowMs) => {
    const spec = object.spec ?? {};
    const audiences = (spec.tokenRequests ?? []).map(({ audience }) => audience);
    return [
      nameCell(object),
      spec.attachRequired ?? true,
      spec.podInfoOnMount ?? false,
      spec.storageCapacity ?? false,
      audiences.length === 0 ? '<unset>' : audiences.join(','),
      spec.requiresRepublish ?? false,
      (spec.volumeLifecycleModes ?? []).join(',') || '<none>',
      ageCell(object, nowMs),
    ];
  },
);

export const csiNodePrinter = defineTablePrinter<CSINode>(
  [NAME_COLUMN, defineColumn('Drivers', 'Number of drivers on the node.', 'integer'), AGE_COLUMN],
  (object, nowMs) => [nameCell(object), object.spec?.drivers?.length ?? 0, ageCell(object, nowMs)],
);

export const csiStorageCapacityPrinter = defineTablePrinter<CSIStorageCapacity>(
  [NAME_COLUMN, defineColumn('StorageClassName', 'Class it is about.'), CAPACITY],
  (object) => [nameCell(object), object.storageClassName ?? '', object.capacity ?? '<unset>'],
);
