/** The records that Helm keeps of its releases: one Secret for each revision, with JSON that is compressed and encoded twice. */
import { isRecord } from '#src/base/is-record.ts';
import type { HelmHook } from '#src/dashboard/helm/manifest.ts';
import type { DashboardKubeObject } from '../cluster/object.ts';

export const HELM_RELEASE_SECRET_TYPE = 'helm.sh/release.v1';
const PREFIX = 'sh.helm.release.v1';

export interface HelmRelease {
  name: string;
  namespace: string;
  version: number;
  info: {
    status: string;
    first_deployed?: string;
    last_deployed?: string;
    deleted?: string;
    description?: string;
    notes?: string;
  };
  chart?: {
    metadata?: { name?: string; version?: string; appVersion?: string; description?: string; icon?: string };
    values?: object | null;
    /** The chart's templates and files, with their contents in base64. */
    templates?: { name: string; data: string }[];
    files?: { name: string; data: string }[];
    schema?: string;
    lock?: object;
  };
  /** The values that the user set, which override those of the chart. */
  config?: object | null;
  manifest?: string;
  hooks?: Partial<HelmHook>[];
  /** How Helm 4 applied the release: 'ssa' for server-side apply, or 'csa' for a three-way merge, as in Helm 3. */
  apply_method?: string;
}

const GZIP = [0x1f, 0x8b];

const through = async (bytes: Uint8Array<ArrayBuffer>, stream: CompressionStream | DecompressionStream) =>
  new Uint8Array(await new Response(new Blob([bytes]).stream().pipeThrough(stream)).arrayBuffer());

/** Decodes the release in a Secret. @throws Error if the Secret holds no release. */
export async function decodeHelmRelease({ data }: { data?: Record<string, string> }): Promise<HelmRelease> {
  const text = atob(data?.['release'] ?? '');
  const bytes = Uint8Array.fromBase64(text);
  const isPacked = GZIP.every((byte, at) => bytes[at] === byte);
  const json = isPacked ? await through(bytes, new DecompressionStream('gzip')) : bytes;
  return JSON.parse(new TextDecoder().decode(json)) as HelmRelease;
}

export async function encodeHelmReleaseSecret(release: HelmRelease, nowMs: number): Promise<DashboardKubeObject> {
  const { name, namespace, version, info } = release;
  const packed = await through(new TextEncoder().encode(JSON.stringify(release)), new CompressionStream('gzip'));
  const labels = { name, owner: 'helm', status: info.status, version: String(version) };
  return {
    apiVersion: 'v1',
    kind: 'Secret',
    metadata: {
      name: recordName(name, version),
      namespace,
      labels: { ...labels, createdAt: String(Math.floor(nowMs / 1000)) },
    },
    type: HELM_RELEASE_SECRET_TYPE,
    data: { release: btoa(packed.toBase64()) },
  };
}

const recordName = (release: string, version: number): string => `${PREFIX}.${release}.v${version}`;

/** Returns a release's effective values: the chart's, overridden by the user's. A null removes a value. */
export function effectiveHelmValues({ chart, config }: HelmRelease): object {
  const over = (base: unknown, own: unknown): unknown => {
    if (!isRecord(base) || !isRecord(own)) return own === undefined ? base : own;
    const names = new Set([...Object.keys(base), ...Object.keys(own)]);
    return Object.fromEntries(
      [...names].flatMap((name) => (own[name] === null ? [] : [[name, over(base[name], own[name])]])),
    );
  };
  return over(chart?.values ?? {}, config ?? {}) as object;
}
