/**
 * Runs credential provider programs to get registry credentials (KEP-2133), also per ServiceAccount (KEP-4412).
 * `credential-providers.yaml` in a node's data directory is a Kubernetes CredentialProviderConfig, and the programs are
 * in `credential-providers/` next to it.
 */
import { spawn } from 'node:child_process';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { BoundedCache, MIB } from '#src/base/bounded-cache.ts';
import type { ImagePullServiceAccount, RegistryCredentialLookup } from '#src/kubelet/config.ts';
import { matchesRegistryKey } from '#src/kubelet/pull-secrets.ts';
import type { ImagePullCredentialSource, RegistryCredentials } from '#src/base/ports/runtime.ts';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import { parseImageReference } from '#src/base/image-reference.ts';
import { sumDurationMs } from '#src/base/durations.ts';
import { readYamlFile } from './user-files.ts';

/** The timeout for a provider program, the same as in Kubernetes' kubelet. */
const ANSWER_MS = 60_000;
const OUTPUT_CHARACTERS_MAX = 500;

interface Provider {
  name: string;
  matchImages: string[];
  defaultCacheDuration?: string;
  apiVersion: string;
  args?: string[] | null;
  env?: { name: string; value: string }[] | null;
  /** If set, the program gets a token of the Pod's ServiceAccount, and its response is valid for that account only. */
  tokenAttributes?: {
    serviceAccountTokenAudience: string;
    /**
     * The cache key for responses. With `Token`, another token of the same ServiceAccount may get a different response.
     */
    cacheType?: 'ServiceAccount' | 'Token';
    requireServiceAccount?: boolean;
    requiredServiceAccountAnnotationKeys?: string[] | null;
    optionalServiceAccountAnnotationKeys?: string[] | null;
  } | null;
}

/** The ServiceAccount of the Pod for which a provider is run. */
interface ProviderAccount {
  /** The key under which responses are cached. */
  key: string;
  holder: ImagePullCredentialSource;
  serviceAccountToken: string;
  serviceAccountAnnotations: Record<string, string>;
}

interface Answer {
  cacheKeyType?: 'Image' | 'Registry' | 'Global';
  cacheDuration?: string | null;
  auth?: Record<string, { username: string; password: string }> | null;
}

/** Parses a Go duration such as `1h30m0s`. 0 means that a response is not cached. */
export function parseCacheDurationMs(given: string): number {
  return sumDurationMs(given);
}

/**
 * Creates the credential lookup for a data directory.
 * @throws CLI_CREDENTIAL_PROVIDER, with the program and its error output.
 */
export function createCredentialProviders(data: string): RegistryCredentialLookup {
  const file = join(data, 'credential-providers.yaml');
  const kept = new BoundedCache<string, { untilMs: number; answer: Answer }>({ bytesMax: 8 * MIB });

  async function queryProvider(
    provider: Provider,
    image: string,
    asking: ProviderAccount | undefined,
  ): Promise<Answer> {
    const { registry } = parseImageReference(image);
    const keyOf = (what: string): string => JSON.stringify([provider.name, asking?.key, what]);
    for (const what of [image, registry, '']) {
      const found = kept.get(keyOf(what));
      if (found && found.untilMs > Date.now()) return found.answer;
    }
    const answer = await run(join(data, 'credential-providers', provider.name), provider, { image, asking });
    const ms = parseCacheDurationMs(answer.cacheDuration ?? provider.defaultCacheDuration ?? '0s');
    const what = { Image: image, Registry: registry, Global: '' }[answer.cacheKeyType ?? 'Image'];
    if (ms > 0) kept.set(keyOf(what), { untilMs: Date.now() + ms, answer });
    return answer;
  }

  async function loginsBy(
    provider: Provider,
    image: string,
    account: (() => Promise<ImagePullServiceAccount | undefined>) | undefined,
  ): Promise<RegistryCredentials[]> {
    const asking = provider.tokenAttributes ? await askingFor(provider.tokenAttributes, await account?.()) : undefined;
    if (asking === 'nobody') return [];
    const { auth } = await queryProvider(provider, image, asking);
    return Object.entries(auth ?? {})
      .filter(([registry]) => matchesRegistryKey(registry, image))
      .map(([registry, { username, password }]) => ({
        registry,
        username,
        password,
        ...(asking ? { holder: asking.holder } : {}),
      }));
  }

  return async (image, account) => {
    if (!existsSync(file)) return [];
    const { providers } = (readYamlFile(file).document.toJS() ?? {}) as { providers?: Provider[] | null };
    const wanted = (providers ?? []).filter(({ matchImages }) =>
      matchImages.some((one) => matchesRegistryKey(one, image)),
    );
    const { registry, path, version } = parseImageReference(image);
    const named = `${registry}/${path}${version}`;
    const answers = await Promise.allSettled(wanted.map((provider) => loginsBy(provider, named, account)));
    const logins = answers.flatMap((answer) => (answer.status === 'fulfilled' ? answer.value : []));
    const failed = answers.find((answer) => answer.status === 'rejected');
    // One provider's failure is ignored if the others returned credentials, which may be enough.
    if (failed !== undefined && logins.length === 0) throw failed.reason;
    return logins;
  };
}

/**
 * The ServiceAccount data for a provider. Returns 'nobody' if the provider does not apply to this Pod, as in
 * Kubernetes.
 */
async function askingFor(
  wanted: NonNullable<Provider['tokenAttributes']>,
  account: ImagePullServiceAccount | undefined,
): Promise<ProviderAccount | 'nobody' | undefined> {
  if (account === undefined) return wanted.requireServiceAccount ? 'nobody' : undefined;
  const { namespace, name, uid, annotations } = account;
  const required = wanted.requiredServiceAccountAnnotationKeys ?? [];
  if (required.some((key) => annotations[key] === undefined)) return 'nobody';
  const keys = new Set([...required, ...(wanted.optionalServiceAccountAnnotationKeys ?? [])]);
  const passed = Object.fromEntries(Object.entries(annotations).filter(([key]) => keys.has(key)));
  const serviceAccountToken = await account.token(wanted.serviceAccountTokenAudience);
  const isPerToken = wanted.cacheType === 'Token';
  return {
    key: JSON.stringify([namespace, name, uid, passed, isPerToken ? serviceAccountToken : '']),
    holder: { kind: 'ServiceAccount', namespace, name, uid },
    serviceAccountToken,
    serviceAccountAnnotations: passed,
  };
}

async function run(
  program: string,
  { name, apiVersion, args, env }: Provider,
  { image, asking }: { image: string; asking: ProviderAccount | undefined },
): Promise<Answer> {
  const failed = (why: string): KontikiError =>
    new KontikiError(
      'CLI_CREDENTIAL_PROVIDER',
      `the credential provider ${name} returned no credentials for ${image}: ${why}`,
      'later',
    );
  const own = Object.fromEntries((env ?? []).map((variable) => [variable.name, variable.value]));
  const child = spawn(program, args ?? [], { env: { ...process.env, ...own }, timeout: ANSWER_MS });
  const ended = new Promise<number | null>((resolve, reject) => {
    child.once('error', (error) => reject(failed(error.message)));
    child.once('close', resolve);
  });
  child.stdin.on('error', () => undefined); // A write error on stdin is ignored, because a provider program does not have to read the request.
  const account = asking && {
    serviceAccountToken: asking.serviceAccountToken,
    serviceAccountAnnotations: asking.serviceAccountAnnotations,
  };
  child.stdin.end(JSON.stringify({ kind: 'CredentialProviderRequest', apiVersion, image, ...account }));
  const [code, output, said] = await Promise.all([ended, text(child.stdout), text(child.stderr)]);
  if (code !== 0) throw failed(said.trim().slice(0, OUTPUT_CHARACTERS_MAX) || `exit code ${code}`);
  try {
    return JSON.parse(output) as Answer;
  } catch (error) {
    throw failed(`its answer is not valid JSON (${errorMessageOf(error)})`);
  }
}
