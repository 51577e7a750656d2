/**
 * Reuses the Secret, ConfigMap and token volumes that an earlier process of this node left on the host. A container
 * that starts while no API server is reachable gets these volumes, unless a token in them has expired.
 */
import type { Volume } from '#src/api/objects/volume.ts';
import type { VolumeName, Volumes } from '#src/base/ports/volumes.ts';

/** Returns the host path of a leftover volume; undefined if there is none or it is no longer usable. */
export async function findLeftoverVolume(
  volumes: Volumes,
  { at, volume, nowMs }: { at: VolumeName; volume: Volume; nowMs: number },
): Promise<string | undefined> {
  const left = await volumes.left?.(at);
  if (left === undefined) return undefined;
  const tokens = (volume.projected?.sources ?? []).flatMap(({ serviceAccountToken }) => serviceAccountToken ?? []);
  const isGood = tokens.every(({ path }) => endOf(left.read(path)) > nowMs);
  return isGood ? left.hostPath : undefined;
}

/** Returns a token's expiry as wall-clock ms, or -Infinity if the bytes are not a valid token. */
function endOf(token: Uint8Array | undefined): number {
  const [, claims = ''] = new TextDecoder().decode(token).split('.');
  try {
    const text = new TextDecoder().decode(Uint8Array.fromBase64(claims, { alphabet: 'base64url' }));
    const { exp } = JSON.parse(text) as { exp?: unknown };
    return typeof exp === 'number' ? exp * 1000 : -Infinity;
  } catch {
    return -Infinity;
  }
}
