/** Decodes the requests of `kontiki volume`, whose field names are shared with commands of other releases. Pure. */
import { KontikiError } from '#src/base/errors.ts';
import { boundedStringCheck, findInvalidField, optionalCheck } from '#src/base/shape.ts';

/** `claim` is `namespace/name`, or the id of a volume. */
export type VolumeCommand = { claim: string } &
  /** With an empty `node`, the cluster chooses one. */
  (
    | { action: 'addCopy'; node: string }
    | { action: 'removeCopy'; node: string; isForced: boolean }
    | { action: 'useSetAsideCopy' | 'discardSetAsideCopy'; node: string }
    /** Deletes a volume that was found on the disks after a restore. */
    | { action: 'discardFoundVolume' }
    | { action: 'verify' }
  );

const NAME = boundedStringCheck(512);
const VERBS = ['add', 'remove', 'use', 'discard', 'verify'] as const;
const COMMAND_FIELDS = { claim: NAME, ...Object.fromEntries(VERBS.map((verb) => [verb, optionalCheck(NAME)])) };
const REPAIR_FIELDS = { claim: NAME, snapshot: optionalCheck(NAME) };

type CommandBody = { claim: string; force?: unknown } & Partial<Record<(typeof VERBS)[number], string>>;

/** The body has `claim`, and exactly one of the verbs, with the name of a node or ''. @throws VOLUME_COPIES. */
export function parseVolumeCommand(body: unknown): VolumeCommand {
  const invalid = findInvalidField(body, COMMAND_FIELDS);
  if (invalid !== undefined) throw new KontikiError('VOLUME_COPIES', `${invalid} must be a name`, 'never');
  const { claim, force, ...nodes } = body as CommandBody;
  const [verb, ...others] = VERBS.filter((one) => nodes[one] !== undefined);
  if (verb === undefined || others.length > 0)
    throw new KontikiError(
      'VOLUME_COPIES',
      'one of `add`, `remove`, `use`, `discard` and `verify` must be given',
      'never',
    );
  const node = nodes[verb]!;
  switch (verb) {
    case 'add':
      return { claim, action: 'addCopy', node };
    case 'remove':
      return { claim, action: 'removeCopy', node, isForced: force === true };
    case 'use':
      return { claim, action: 'useSetAsideCopy', node };
    case 'discard':
      return node === '' ? { claim, action: 'discardFoundVolume' } : { claim, action: 'discardSetAsideCopy', node };
    case 'verify':
      return { claim, action: 'verify' };
  }
}

/** `snapshot` is given when the request follows a repair that has started. @throws VOLUME_REPAIR. */
export function parseVolumeRepairRequest(body: unknown): { claim: string; snapshot?: string } {
  const invalid = findInvalidField(body, REPAIR_FIELDS);
  if (invalid !== undefined) throw new KontikiError('VOLUME_REPAIR', `${invalid} must be a name`, 'never');
  return body as { claim: string; snapshot?: string };
}
