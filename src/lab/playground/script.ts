/** A run of the playground as data: a seed, and the user's actions with their virtual times. A link or a file holds it. */
import { faultKindsWith } from '#src/base/fault-table.ts';
import {
  booleanValidator,
  createValidator,
  enumValidator,
  integerRangeValidator,
  invalidFieldError,
  listValidator,
  objectValidator,
  optionalValidator,
  stringValidator,
  taggedUnionValidator,
  textValidator,
} from '#src/base/validators.ts';
import { LIVE_ACTION_FIELDS } from '#src/dashboard/live/actions.ts';
import { FAULT_BUTTONS } from '#src/dashboard/live/fault-buttons.ts';
import type { LiveAction } from '#src/dashboard/live/live.ts';
import type { RaftMessageId } from '#src/sim/raft-messages.ts';

export const PLAYGROUND_FORMAT = 'kontiki-playground-1';
export const PLAYGROUND_FAULTS = faultKindsWith('simulated').filter((kind) => kind in FAULT_BUTTONS);
export const RUN_MS_MAX = 3_600_000;
const ACTIONS_MAX = 500;
/** Of all manifests together. Browsers refuse much longer addresses. */
const MANIFEST_CHARACTERS_MAX = 500_000;

export type PlaygroundAction =
  | LiveAction
  | { type: 'apply'; node: string; manifest: string }
  /** Drops a Raft message in flight. */
  | ({ type: 'drop' } & RaftMessageId)
  /** Makes the node's election timer expire. */
  | { type: 'timeout'; node: string };

export interface PlaygroundScript {
  format: typeof PLAYGROUND_FORMAT;
  seed: number;
  nodes: number;
  hasBug: boolean;
  /** In the order of their times, which are whole milliseconds since the cluster was ready. */
  actions: { atMs: number; action: PlaygroundAction }[];
  endMs: number;
  /** The hash of all events and stores at `endMs`, and the release that has computed it. */
  digest?: string | undefined;
  version?: string | undefined;
}

export const EMPTY_SCRIPT: PlaygroundScript = {
  format: PLAYGROUND_FORMAT,
  seed: 1,
  nodes: 3,
  hasBug: false,
  actions: [],
  endMs: 0,
};

const time = integerRangeValidator(0, RUN_MS_MAX);
const anyAction = taggedUnionValidator('type', {
  ...LIVE_ACTION_FIELDS,
  fault: { ...LIVE_ACTION_FIELDS.fault, kind: enumValidator(PLAYGROUND_FAULTS) },
  apply: { node: stringValidator, manifest: textValidator(/\S/, 'YAML with at least one object') },
  drop: { from: stringValidator, to: stringValidator, serial: integerRangeValidator(1) },
  timeout: { node: stringValidator },
});
const validate = objectValidator({
  format: enumValidator([PLAYGROUND_FORMAT]),
  seed: integerRangeValidator(0, 2 ** 32 - 1),
  nodes: createValidator<number>((value) => value === 3 || value === 5, '3 or 5'),
  hasBug: booleanValidator,
  actions: listValidator(objectValidator({ atMs: time, action: anyAction }), { max: ACTIONS_MAX }),
  endMs: time,
  digest: optionalValidator(stringValidator),
  version: optionalValidator(stringValidator),
});

/** @throws InvalidFieldError */
export function parsePlaygroundScript(value: unknown): PlaygroundScript {
  const script = validate(value, '') as PlaygroundScript;
  const node = enumValidator(Array.from({ length: script.nodes }, (_, at) => `n${at + 1}`));
  let characters = 0;
  for (const [at, { atMs, action }] of script.actions.entries()) {
    integerRangeValidator(script.actions[at - 1]?.atMs ?? 0)(atMs, `actions[${at}].atMs`);
    if (action.type === 'drop')
      for (const end of ['from', 'to'] as const) node(action[end], `actions[${at}].action.${end}`);
    else if (action.type !== 'heal') node(action.node, `actions[${at}].action.node`);
    if (action.type === 'fault' && FAULT_BUTTONS[action.kind]?.needsPartner)
      node(action.partner, `actions[${at}].action.partner`);
    if (action.type === 'apply') characters += action.manifest.length;
  }
  if (characters > MANIFEST_CHARACTERS_MAX)
    throw invalidFieldError('the length of the manifests', characters, `at most ${MANIFEST_CHARACTERS_MAX}`);
  return script;
}

const BASE64 = { alphabet: 'base64url', omitPadding: true } as const;

/** Returns what follows the `#` of a link. */
export function scriptToFragment({ seed, nodes, hasBug, actions, endMs, digest, version }: PlaygroundScript): string {
  return new URLSearchParams({
    seed: `${seed}`,
    nodes: `${nodes}`,
    ...(hasBug && { bug: 'on' }),
    ...((endMs > 0 || actions.length > 0) && {
      at: `${endMs}`,
      ...(digest && version && { digest, version }),
      actions: new TextEncoder().encode(JSON.stringify(actions)).toBase64(BASE64),
    }),
  }).toString();
}

/** @throws InvalidFieldError */
export function scriptFromFragment(fragment: string): PlaygroundScript {
  const { seed, nodes, bug, at, actions, digest, version } = Object.fromEntries(new URLSearchParams(fragment));
  return parsePlaygroundScript({
    format: PLAYGROUND_FORMAT,
    seed: Number(seed ?? EMPTY_SCRIPT.seed),
    nodes: Number(nodes ?? EMPTY_SCRIPT.nodes),
    hasBug: bug === 'on',
    actions: actions === undefined ? [] : decodeActions(actions),
    endMs: Number(at ?? 0),
    digest,
    version,
  });
}

function decodeActions(text: string): unknown {
  try {
    return JSON.parse(new TextDecoder().decode(Uint8Array.fromBase64(text, BASE64)));
  } catch {
    throw invalidFieldError('actions', text, 'as the page wrote it; the link may have been cut off');
  }
}

/** Says why a replay is not the run that was saved; undefined if it is, or if the script does not tell. */
export function whyReplayDiffers(saved: PlaygroundScript, replayed: PlaygroundScript): string | undefined {
  if (saved.digest === undefined || saved.digest === replayed.digest) return undefined;
  const cause =
    saved.version === replayed.version
      ? 'its actions or the program have changed'
      : `it was saved by Kontiki ${saved.version}, and this is ${replayed.version}`;
  return `the run ends in the state ${replayed.digest}, and not in the saved state ${saved.digest}: ${cause}`;
}
