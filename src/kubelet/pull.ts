/**
 * Gets an image for one Pod: from this node, from the cluster's loaded images, from a registry with the Pod's
 * credentials, or from another node.
 */
import type { ServiceAccount } from '#src/api/objects/namespace.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { errorMessageOf, KontikiError, isKontikiError } from '#src/base/errors.ts';
import { IMAGE_ALREADY_ON_NODE_HINT } from '#src/base/image-reference.ts';
import type { ExpiringProblemKind } from '#src/base/ports/problems.ts';
import type { EnsuredImage, RegistryCredentials } from '#src/base/ports/runtime.ts';
import type { ImagePullServiceAccount } from './config.ts';
import { findImage } from './image-transfer.ts';
import { isRegistryUnavailable } from './images.ts';
import { type LoadedImage, loadedImageEngineName, pinnedImageEngineName } from '#src/client/loaded-images.ts';
import type { KubeletDependencies } from './parts.ts';
import { readPullSecretCredentials } from './pull-secrets.ts';
import type { PodReferenceLookup } from './spec/environment.ts';
import { createPodTokens } from './volumes/tokens.ts';

const NO_LOGIN: ExpiringProblemKind = {
  part: 'image-credentials',
  effect: 'Images are pulled without the login of the credential provider.',
  afterMs: 0,
  expiresMs: 120_000,
};

/** A pull that takes longer than this is reported while it is still running. */
const PULL_REPORT_MS = 1000;

export interface PodImageRequest {
  pod: Pod;
  image: string;
  policy: 'Always' | 'IfNotPresent' | 'Never';
  references: PodReferenceLookup;
  /** The previous container, if this one replaces it after a restart. */
  replaced?: { image: string; imageId: string } | undefined;
  event: (type: 'Normal' | 'Warning', reason: string, message: string) => void;
}

/** An image for a Pod. `engineImage` is its name in the engine, if that differs from the name in the Pod. */
export type PodImage = EnsuredImage & { engineImage?: string };

/**
 * Gets an image, from a registry if needed. The Event about a pull is recorded as soon as the pull turns out to be
 * slow, and at the latest when it has finished.
 */
export async function ensurePodImage(kubelet: KubeletDependencies, wish: PodImageRequest): Promise<PodImage> {
  const { runtime, clock } = kubelet;
  const { image, policy, event } = wish;
  const loaded = policy === 'Always' ? undefined : await findLoaded(kubelet, wish);
  if (loaded !== undefined) return await useLoaded(kubelet, loaded);
  const there = await ifHere(kubelet, wish);
  if (there !== undefined && there !== 'private') return there;
  let isReported = false;
  const report = (): void => {
    if (!isReported) event('Normal', 'Pulling', `Pulling image "${image}"`);
    isReported = true;
  };
  const timer = policy === 'Never' ? undefined : clock.after(PULL_REPORT_MS, report);
  // Credentials are requested only if they are needed, since that starts a provider program.
  const mayUseLogin = policy !== 'Never' || there === 'private';
  const credentials: RegistryCredentials[] = [];
  try {
    if (mayUseLogin) {
      const { logins, missing } = await readPullSecretCredentials(wish.pod, image, wish.references);
      // The warning's reason and message match those of Kubernetes.
      const warning = `Unable to retrieve some image pull secrets (${missing.join(', ')}); attempting to pull the image may not succeed.`;
      if (missing.length > 0) event('Warning', 'FailedToRetrieveImagePullSecret', warning);
      credentials.push(...logins);
      credentials.push(...(await loginsOf(kubelet, wish)));
    }
    const done = await runtime.ensureImage(image, policy, credentials);
    if (done.pulled) report();
    return done;
  } catch (error) {
    if (policy !== 'Never') report();
    if (!isKontikiError(error, 'RUNTIME_IMAGE_PULL') && !isKontikiError(error, 'RUNTIME_IMAGE_NEVER_PULL')) throw error;
    return await withoutRegistry(kubelet, wish, { error, credentials });
  } finally {
    timer?.cancel();
  }
}

const findLoaded = (
  kubelet: KubeletDependencies,
  { pod, image }: PodImageRequest,
  isFresh = false,
): Promise<LoadedImage | undefined> | undefined =>
  kubelet.images.installer?.find({ image, namespace: pod.metadata.namespace ?? '' }, isFresh);

async function useLoaded({ images, runtime }: KubeletDependencies, loaded: LoadedImage): Promise<PodImage> {
  const pulled = (await images.installer?.install(loaded)) ?? false;
  const engineImage = loadedImageEngineName(loaded);
  return { ...(await runtime.ensureImage(engineImage, 'Never')), pulled, engineImage };
}

/**
 * Finds the image elsewhere after a pull has failed, or rethrows the pull error. If the registry responded, its error
 * is final, because it may have denied this Pod access. If it is unreachable, a tag cannot be resolved, so the policy
 * Always is satisfied only by a digest, a loaded image, or the image that the container ran before.
 */
async function withoutRegistry(
  kubelet: KubeletDependencies,
  wish: PodImageRequest,
  { error, credentials }: { error: KontikiError; credentials: RegistryCredentials[] },
): Promise<PodImage> {
  const { runtime, images } = kubelet;
  const { image, policy, event, replaced } = wish;
  if (images.installer === undefined) throw error;
  const isAway = error.code === 'RUNTIME_IMAGE_PULL' && isRegistryUnavailable(error.message);
  const loaded = await findLoaded(kubelet, wish, true);
  if (loaded !== undefined && (isAway || policy !== 'Always')) return await useLoaded(kubelet, loaded);
  const present = (name: string): Promise<EnsuredImage | undefined> =>
    runtime.ensureImage(name, 'Never', credentials).catch(() => undefined); // If this fallback fails too, the original pull error is reported.
  const isPinned = image.includes('@');
  if (policy === 'Always') {
    const here = await present(image);
    if (here !== undefined && isAway) {
      const ids = [here.imageId, ...(findImage(await runtime.listImages(), here.imageId)?.digests ?? [])];
      if (isPinned || (replaced?.image === image && ids.includes(replaced.imageId))) return here;
    }
    if ((here ?? loaded) !== undefined)
      throw new KontikiError(error.code, `${error.message}; ${IMAGE_ALREADY_ON_NODE_HINT}`, error.retry, error);
    if (!isPinned) throw error;
  }
  if (!isAway) throw error;
  const fetchedBefore = isPinned ? await present(pinnedImageEngineName(image)) : undefined;
  if (fetchedBefore !== undefined) return { ...fetchedBefore, engineImage: pinnedImageEngineName(image) };
  const fetched = await images.fetch(image, credentials);
  if (fetched === undefined) throw error;
  event('Normal', 'Pulling', `No registry answers; node ${fetched.node} gave the image "${image}"`);
  return {
    ...(await runtime.ensureImage(fetched.name, 'Never', credentials)),
    pulled: true,
    engineImage: fetched.name,
  };
}

/**
 * Looks for an image that is already present. An image that all Pods may use needs no credentials, so neither the API
 * nor a provider program has to respond. For a private image the locally cached Secrets suffice, so that a container
 * can restart while there is no quorum.
 */
async function ifHere(
  kubelet: KubeletDependencies,
  { pod, image, policy }: PodImageRequest,
): Promise<EnsuredImage | 'private' | undefined> {
  const hasSecrets = (pod.spec?.imagePullSecrets ?? []).length > 0;
  if (policy === 'Always' || (kubelet.config.lookUpCredentials === undefined && !hasSecrets && policy !== 'Never'))
    return undefined;
  const findPresentImage = async (logins: RegistryCredentials[]): Promise<EnsuredImage | 'private' | undefined> =>
    await kubelet.runtime
      .ensureImage(image, 'Never', logins)
      .catch((error: unknown) => (isKontikiError(error, 'RUNTIME_IMAGE_PRIVATE') ? 'private' : undefined)); // A private image is tried again with credentials.
  const there = await findPresentImage([]);
  if (there !== 'private' || !hasSecrets) return there;
  const local = kubelet.references(pod.metadata.namespace ?? '', { isLocal: true });
  const known = await readPullSecretCredentials(pod, image, local).catch(() => undefined); // If this fails, the Secrets are read again later with a quorum.
  return known === undefined || known.logins.length === 0 ? there : await findPresentImage(known.logins);
}

/**
 * The credentials from the node's credential providers. If a provider fails, the pull is tried without its credentials.
 */
async function loginsOf(
  kubelet: KubeletDependencies,
  { pod, image, event }: PodImageRequest,
): Promise<RegistryCredentials[]> {
  const { config, log, client, clock } = kubelet;
  const { namespace = '' } = pod.metadata;
  const name = pod.spec?.serviceAccountName ?? '';
  const account = async (): Promise<ImagePullServiceAccount | undefined> => {
    if (name === '') return undefined;
    const type = { group: '', version: 'v1', resource: 'serviceaccounts' };
    const { metadata } = await client.get<ServiceAccount>(type, name, { namespace });
    const onFailure = (why: string): void => event('Warning', 'FailedToRetrieveToken', why);
    const tokens = createPodTokens({ client, clock, onFailure });
    return {
      namespace,
      name,
      uid: metadata.uid ?? '',
      annotations: metadata.annotations ?? {},
      token: (audience) => tokens.tokenFor(pod, { audience, path: '' }),
    };
  };
  try {
    return (await config.lookUpCredentials?.(image, account)) ?? [];
  } catch (error) {
    log.warn('failed to get registry credentials for an image', { image, error: errorMessageOf(error) }, NO_LOGIN);
    return [];
  }
}
