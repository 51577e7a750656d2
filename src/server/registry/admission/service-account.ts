/** ServiceAccount: every Pod has an account, which must exist. The Pod gets its imagePullSecrets and a token for it. */
import { generateObjectName, GENERATED_NAME_SUFFIX_LENGTH } from '#src/api/names.ts';
import { deepCopy } from '#src/api/object.ts';
import type { ServiceAccount } from '#src/api/objects/namespace.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { Volume } from '#src/api/objects/volume.ts';
import { MIRROR_POD_ANNOTATION } from '#src/api/well-known.ts';
import type { NamedObject } from '../reads/raw.ts';
import { forbiddenError } from '../refusals.ts';
import { POD_TOKEN_LIFETIME_SECONDS } from '../tokens/tokens.ts';
import { isPodKind, requireBuiltInKind, type AdmissionPlugin, type AdmissionAttributes } from './attributes.ts';

const ACCOUNTS = requireBuiltInKind('', 'v1', 'serviceaccounts');
const DEFAULT = 'default';
/** The prefix of the token volume's name, which is followed by five random characters. */
const ACCESS_VOLUME = 'kube-api-access-';
const ACCESS_PATH = '/var/run/secrets/kubernetes.io/serviceaccount';

export const serviceAccountPlugin: AdmissionPlugin = {
  name: 'ServiceAccount',
  mutate(attributes) {
    const pod = attributes.object as (NamedObject & Pod) | undefined;
    const spec = pod?.spec;
    if (attributes.operation !== 'CREATE' || !isPodKind(attributes.kind) || pod === undefined || spec === undefined) {
      return;
    }
    if (pod.metadata.annotations?.[MIRROR_POD_ANNOTATION] !== undefined) {
      requirePlainMirror(attributes, pod);
      return;
    }
    const asked = spec.serviceAccountName ?? spec.serviceAccount ?? '';
    const name = asked === '' ? DEFAULT : asked;
    spec.serviceAccountName = name;
    // The deprecated field `serviceAccount` gets the same value, as after a conversion in Kubernetes.
    spec.serviceAccount = name;
    const account = accountOf(attributes, name);
    const secrets = account?.imagePullSecrets ?? [];
    if ((spec.imagePullSecrets ?? []).length === 0 && secrets.length > 0) spec.imagePullSecrets = deepCopy(secrets);
    const mayMount = spec.automountServiceAccountToken ?? account?.automountServiceAccountToken ?? true;
    if (mayMount && attributes.core.config.mountsTokens) mountToken(attributes, spec);
  },
};

/** Mounts the token volume in every container that has no other mount at that path. */
function mountToken({ core }: AdmissionAttributes, spec: NonNullable<Pod['spec']>): void {
  const { volumes = [] } = spec;
  const known = volumes.find(({ name }) => name.startsWith(ACCESS_VOLUME))?.name;
  const name = known ?? generateObjectName(ACCESS_VOLUME, core.random.bytes(GENERATED_NAME_SUFFIX_LENGTH));
  const lacking = [...(spec.initContainers ?? []), ...spec.containers].filter(
    ({ volumeMounts = [] }) => !volumeMounts.some(({ mountPath }) => mountPath === ACCESS_PATH),
  );
  if (lacking.length === 0) return;
  for (const container of lacking) {
    const mount = { name, readOnly: true, mountPath: ACCESS_PATH };
    container.volumeMounts = [...(container.volumeMounts ?? []), mount];
  }
  if (known === undefined) spec.volumes = [...volumes, accessVolume(name)];
}

/** Returns the token volume with its defaults filled in, since defaulting has already run. */
function accessVolume(name: string): Volume {
  return {
    name,
    projected: {
      sources: [
        { serviceAccountToken: { expirationSeconds: POD_TOKEN_LIFETIME_SECONDS, path: 'token' } },
        { configMap: { name: 'kube-root-ca.crt', items: [{ key: 'ca.crt', path: 'ca.crt' }] } },
        {
          downwardAPI: {
            items: [{ path: 'namespace', fieldRef: { apiVersion: 'v1', fieldPath: 'metadata.namespace' } }],
          },
        },
      ],
      defaultMode: 0o644,
    },
  };
}

/**
 * Returns the Pod's ServiceAccount. `default` may be missing, since it is created shortly after its namespace. @throws
 * ApiError 403 for any other account that does not exist.
 */
function accountOf(
  { core, view, kind, namespace, name: pod }: AdmissionAttributes,
  name: string,
): ServiceAccount | undefined {
  const account = core.objectCache.one(view, ACCOUNTS, namespace, name);
  if (account !== undefined) return account as ServiceAccount;
  if (name === DEFAULT) return undefined;
  const why = `error looking up service account ${namespace ?? ''}/${name}: serviceaccount "${name}" not found`;
  throw forbiddenError(kind, pod, why);
}

/** Rejects a mirror Pod that refers to API objects. @throws ApiError 403. */
function requirePlainMirror({ kind, name }: AdmissionAttributes, pod: Pod): void {
  const { spec } = pod;
  if ((spec?.serviceAccountName ?? '') !== '' || (spec?.serviceAccount ?? '') !== '')
    throw forbiddenError(kind, name, 'a mirror pod may not reference service accounts');
  for (const volume of spec?.volumes ?? []) {
    if (volume.secret !== undefined) throw forbiddenError(kind, name, 'a mirror pod may not reference secrets');
    if (volume.projected?.sources?.some((source) => source.serviceAccountToken !== undefined) === true) {
      throw forbiddenError(kind, name, 'a mirror pod may not use ServiceAccountToken volume projections');
    }
  }
}
