/**
 * Parses the setting `images`: when a Pod's registry credentials must be verified for an image that is already on this
 * node. Pure.
 */
import { isRecord } from '#src/base/is-record.ts';
import { parseImageReference } from '#src/base/image-reference.ts';
import type { ImageVerification } from '#src/base/ports/runtime.ts';
import { invalidImageNameMessage } from '#src/kubelet/image-name.ts';

const POLICIES = ['NeverVerifyPreloadedImages', 'NeverVerify', 'NeverVerifyAllowlistedImages', 'AlwaysVerify'] as const;
const ENTRIES = 'a list of images without tag, or with /* at the end: registry.example.com/team/*';

const isEntry = (value: unknown): boolean =>
  typeof value === 'string' &&
  invalidImageNameMessage(value.replace(/\/\*$/, '/x')) === undefined &&
  parseImageReference(value).version === '';

/** Parses the setting. `fail` reports an invalid field. */
export function parseImageVerification(
  input: unknown,
  fail: (field: string, value: unknown, want: string) => never,
): ImageVerification {
  if (!isRecord(input)) return fail('images', input, 'a mapping');
  const { verification = POLICIES[0], allowlist, ...others } = input as Record<string, unknown>;
  for (const [name, value] of Object.entries(others))
    fail(`images.${name}`, value, 'left out; known settings here: verification, allowlist');
  const policy = POLICIES.find((one) => one === verification);
  if (policy === undefined) return fail('images.verification', verification, `one of ${POLICIES.join(', ')}`);
  if (allowlist === undefined) return { policy };
  if (!Array.isArray(allowlist)) return fail('images.allowlist', allowlist, ENTRIES);
  const wrong = allowlist.findIndex((value) => !isEntry(value));
  if (wrong >= 0) return fail(`images.allowlist[${wrong}]`, allowlist[wrong], ENTRIES);
  if (policy !== 'NeverVerifyAllowlistedImages')
    return fail('images.allowlist', allowlist, 'beside images.verification: NeverVerifyAllowlistedImages');
  return { policy, allowlist: allowlist as string[] };
}
