/** Validation rules for the volumes of Pods, and for the volume sources that PersistentVolumes share with them. */
import { dns1123LabelErrors, dns1123SubdomainErrors } from '../../names.ts';
import type { ObjectMeta } from '../../object.ts';
import type { ClusterTrustBundleProjection, ProjectedVolumeSource } from '../../objects/volume.ts';
import { isQuantity, parseQuantity } from '../../quantity.ts';
import type { ValidationCauses } from '../causes.ts';
import { validateAnnotations, validateLabels } from '../metadata.ts';
import { validateSignerName } from './certificates.ts';
import {
  CHECK_EVEN_IF_EMPTY,
  type CheckContext,
  checkDnsLabel,
  checkEnumValue,
  checkNoBacksteps,
  checkNotEmpty,
  EXTERNAL_ONLY,
  FIELD_REQUIRED,
  type FieldCheck,
  type FieldRules,
  type FieldRuleTable,
  mustBeAtMost,
  mustBeBetween,
  mustSatisfy,
  SKIP_TYPE_RULES,
  type TypeRules,
} from './checks.ts';
import { checkDownwardFileSource } from './downward.ts';
import { checkUnixId } from './security.ts';

const iqn = mustSatisfy(
  (name: string) => /^(?:iqn\.\d{4}-\d\d\.[a-z\d.-]+:[^,;*&$|\s]+|eui\.[a-z\d]{16}|naa\.[a-z\d]{32})$/i.test(name),
  'must be valid format starting with iqn, eui, or naa',
);
const ISCSI: TypeRules = {
  external: {
    targetPortal: [FIELD_REQUIRED],
    iqn: [FIELD_REQUIRED, iqn],
    initiatorName: [iqn],
    lun: [mustBeBetween(0, 255)],
    whole: [chapSecret],
  },
};
const POD_VOLUME_SOURCES =
  'emptyDir hostPath gitRepo gcePersistentDisk awsElasticBlockStore secret nfs iscsi glusterfs flocker persistentVolumeClaim rbd cinder cephfs quobyte downwardAPI fc flexVolume configMap azureFile vsphereVolume photonPersistentDisk portworxVolume azureDisk storageos projected scaleIO csi ephemeral image'.split(
    ' ',
  );

const DRIVER_NAME_LENGTH_MAX = 63;

const fileMode = mustSatisfy(
  (mode: number) => mode >= 0 && mode <= 0o777,
  'must be a number between 0 and 0777 (octal), both inclusive',
);
const FILE: FieldRules = { path: [FIELD_REQUIRED, filePath], mode: [fileMode], user: [checkUnixId] };
const FILE_DEFAULTS: FieldRules = { defaultMode: [fileMode], defaultUser: [checkUnixId] };
const DOWNWARD_ITEMS = [SKIP_TYPE_RULES, downwardItems];

export const checkTokenLifetime = mustSatisfy(
  (seconds: number) => seconds >= 600,
  'may not specify a duration less than 10 minutes',
);

export const VOLUME_FIELD_RULES: FieldRuleTable = {
  'core.v1.Volume': {
    always: {
      name: [FIELD_REQUIRED, checkDnsLabel],
      whole: [mustHaveOneVolumeSource(POD_VOLUME_SOURCES)],
      'nfs ephemeral': [EXTERNAL_ONLY],
    },
  },
  'core.v1.HostPathVolumeSource': {
    always: { path: [FIELD_REQUIRED, checkNoBacksteps] },
    external: { type: [checkEnumValue] },
  },
  'core.v1.PersistentVolumeClaimVolumeSource': { always: { claimName: [FIELD_REQUIRED] } },
  'core.v1.SecretVolumeSource': { always: { secretName: [FIELD_REQUIRED], ...FILE_DEFAULTS } },
  'core.v1.ConfigMapVolumeSource': { always: { name: [FIELD_REQUIRED], ...FILE_DEFAULTS } },
  'core.v1.DownwardAPIVolumeSource': { always: { items: DOWNWARD_ITEMS, ...FILE_DEFAULTS } },
  'core.v1.ProjectedVolumeSource': { always: { ...FILE_DEFAULTS }, external: { whole: [distinctPaths] } },
  'core.v1.VolumeProjection': { always: { whole: [oneProjection] } },
  'core.v1.ClusterTrustBundleProjection': {
    always: {
      signerName: [validateSignerName],
      path: [FIELD_REQUIRED, filePath],
      user: [checkUnixId],
      whole: [nameOrSigner],
    },
  },
  'core.v1.SecretProjection': { always: { name: [FIELD_REQUIRED] } },
  'core.v1.ConfigMapProjection': { always: { name: [FIELD_REQUIRED] } },
  'core.v1.DownwardAPIProjection': { always: { items: DOWNWARD_ITEMS } },
  'core.v1.ServiceAccountTokenProjection': {
    always: {
      expirationSeconds: [
        checkTokenLifetime,
        mustBeAtMost(2 ** 32, 'may not specify a duration larger than 2^32 seconds'),
      ],
      path: [FIELD_REQUIRED, filePath],
      user: [checkUnixId],
    },
  },
  'core.v1.KeyToPath': { always: { key: [FIELD_REQUIRED], ...FILE } },
  'core.v1.DownwardAPIVolumeFile': { always: { ...FILE, whole: [checkDownwardFileSource] } },
  'core.v1.NFSVolumeSource': {
    always: {
      server: [FIELD_REQUIRED],
      path: [
        CHECK_EVEN_IF_EMPTY,
        checkNotEmpty,
        mustSatisfy((path: string) => path.startsWith('/'), 'must be an absolute path'),
      ],
    },
  },
  'core.v1.LocalVolumeSource': { always: { path: [FIELD_REQUIRED] } },
  'core.v1.CSIPersistentVolumeSource': {
    always: { 'driver volumeHandle': [FIELD_REQUIRED] },
    external: {
      driver: [CHECK_EVEN_IF_EMPTY, checkDriverName],
      'controllerExpandSecretRef controllerPublishSecretRef nodeExpandSecretRef nodePublishSecretRef': [
        secretName,
        secretNamespace,
      ],
    },
  },
  'core.v1.CSIVolumeSource': {
    external: { driver: [CHECK_EVEN_IF_EMPTY, checkDriverName], nodePublishSecretRef: [secretName] },
  },
  'core.v1.EmptyDirVolumeSource': { external: { sizeLimit: [sizeLimit] } },
  'core.v1.ImageVolumeSource': { external: { pullPolicy: [checkEnumValue] } },
  'core.v1.ISCSIVolumeSource': ISCSI,
  'core.v1.ISCSIPersistentVolumeSource': ISCSI,
  'core.v1.EphemeralVolumeSource': { external: { volumeClaimTemplate: [FIELD_REQUIRED] } },
  'core.v1.PersistentVolumeClaimTemplate': { external: { metadata: [checkClaimTemplateMetadata] } },
};

/** Checks that a volume has exactly one of the sources, which are given in Kubernetes' order of precedence. */
export function mustHaveOneVolumeSource(sources: readonly string[]): FieldCheck {
  return (causes, field, volume: Record<string, unknown>) => {
    const given = Object.keys(volume).filter((name) => volume[name] !== undefined && sources.includes(name));
    if (given.length === 1) return;
    if (given.length === 0) causes.required(field, 'must specify a volume type');
    for (const other of sources.filter((name) => given.includes(name)).slice(1))
      causes.forbidden(`${field}.${other}`, 'may not specify more than 1 volume type');
  };
}

export function checkDriverName(causes: ValidationCauses, field: string, name: string): void {
  if (name === '') causes.required(field);
  causes.atMostBytes(field, name, DRIVER_NAME_LENGTH_MAX);
  causes.invalidEach(field, name, dns1123SubdomainErrors(name.toLowerCase()));
}

/**
 * Validates a template's metadata, which may have only labels and annotations, since the generated object gets nothing
 * else.
 */
export function checkClaimTemplateMetadata(
  causes: ValidationCauses,
  field: string,
  { labels, annotations, ...others }: ObjectMeta,
): void {
  validateLabels(causes, `${field}.labels`, labels);
  validateAnnotations(causes, `${field}.annotations`, annotations);
  for (const [name, value] of Object.entries<unknown>(others))
    if (value !== null && value !== undefined) causes.forbidden(`${field}.${name}`, 'cannot be set');
}

function oneProjection(causes: ValidationCauses, field: string, source: object): void {
  if (Object.values(source).filter((value) => value !== undefined).length > 1)
    causes.forbidden(field, 'may not specify more than 1 volume type per source');
}

function nameOrSigner(causes: ValidationCauses, field: string, source: ClusterTrustBundleProjection): void {
  if (!source.name === !source.signerName) causes.invalidTogether(field, 'must have either name or signerName');
  else if (source.name && source.labelSelector !== undefined)
    causes.forbidden(`${field}.labelSelector`, 'may be set only with signerName');
}

/** Validates downward API items. As in Kubernetes, the causes do not give the item's index. */
function downwardItems(causes: ValidationCauses, _field: string, items: object[], context: CheckContext): void {
  for (const item of items)
    context.checkAs(causes, context.parentPath, item, 'io.k8s.api.core.v1.DownwardAPIVolumeFile');
}

/** Checks that a file path stays inside its volume and does not begin with two dots, which the kubelet reserves. */
function filePath(causes: ValidationCauses, field: string, path: string): void {
  if (path.startsWith('/')) causes.invalid(field, path, 'must be a relative path');
  if (!path.includes('..')) return;
  if (path.split('/').includes('..')) causes.invalid(field, path, "must not contain '..'");
  else if (path.startsWith('..')) causes.invalid(field, path, "must not start with '..'");
}

function secretName(causes: ValidationCauses, field: string, { name }: { name?: string }): void {
  causes.requiredAndValid(`${field}.name`, name, dns1123SubdomainErrors);
}

function secretNamespace(causes: ValidationCauses, field: string, { namespace }: { namespace?: string }): void {
  causes.requiredAndValid(`${field}.namespace`, namespace, dns1123LabelErrors);
}

function sizeLimit(causes: ValidationCauses, field: string, size: string): void {
  if (isQuantity(size) && parseQuantity(size).nano < 0n) causes.forbidden(field, 'must not be negative');
}

function chapSecret(causes: ValidationCauses, field: string, source: Record<string, unknown>): void {
  const usesChap = source['chapAuthDiscovery'] === true || source['chapAuthSession'] === true;
  if (usesChap && source['secretRef'] === undefined) causes.required(`${field}.secretRef`);
}

function distinctPaths(causes: ValidationCauses, field: string, { sources = [] }: ProjectedVolumeSource): void {
  const seen = new Set<string>();
  for (const { secret, configMap, downwardAPI } of sources)
    for (const { path } of [secret, configMap, downwardAPI].flatMap(
      (source): { path: string }[] => source?.items ?? [],
    )) {
      if (seen.has(path)) causes.invalid(field, path, 'conflicting duplicate paths');
      seen.add(path);
    }
}
