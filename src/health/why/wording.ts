/**
 * The sentences of diagnoses, put together from typed parts: our own words, names, numbers, and foreign text. Pure.
 *
 * A diagnosis is read by a user who has the permission for it, but it is also sent to chats and mailboxes. Whatever an
 * engine, a probe, a registry, a webhook or a program says can hold a Secret's value: the engine quotes a command after
 * its variables were expanded, and a registry quotes a URL with its token. Nobody can list all such cases, so the rule
 * is the other way round. A sentence carries a second form that has only the parts that are known to be safe, and a
 * text that nobody has vouched for is foreign.
 */

export interface Wording {
  /** For users who may read the objects, and for receivers with `--logs`. */
  readonly full: string;
  /** The same without foreign text. */
  readonly safe: string;
}

/** A plain string must be the name of something, and a list has several. */
type WordingPart = Wording | number | string | readonly string[] | undefined;

/** The names of objects, containers, hosts and images, quantities, times, labels and configured paths. */
const NAME = /^[\w.:/@*=,+-]{0,512}$/;
const OMITTED = '…';

export const NO_WORDS: Wording = { full: '', safe: '' };

/** Builds a sentence. A string that does not have the form of a name counts as foreign text. */
export function words(literals: TemplateStringsArray, ...parts: readonly WordingPart[]): Wording {
  let full = literals[0] ?? '';
  let safe = full;
  for (const [at, part] of parts.map(wordingOfPart).entries()) {
    full += part.full + (literals[at + 1] ?? '');
    safe += part.safe + (literals[at + 1] ?? '');
  }
  return { full, safe };
}

function wordingOfPart(part: WordingPart = ''): Wording {
  if (typeof part === 'number') return ownText(String(part));
  if (typeof part === 'string') return NAME.test(part) ? ownText(part) : { full: part, safe: OMITTED };
  if ('full' in part) return part;
  const each = part.map(wordingOfPart);
  return { full: each.map(({ full }) => full).join(', '), safe: each.map(({ safe }) => safe).join(', ') };
}

/** Marks text of an engine, a probe, a registry, a program or a visitor. `instead` stands for it in the safe form. */
export const foreignText = (text: string, instead: Wording = NO_WORDS): Wording => ({ full: text, safe: instead.safe });

/** Vouches for a text that Kontiki has put together from its own words, names and numbers only. */
export const ownText = (text: string): Wording => ({ full: text, safe: text });

/**
 * Messages of our own kubelet, scheduler and admission that have only names and numbers. Each pattern must cover the
 * whole message, because the same fields and Events also carry the errors of engines, drivers and webhooks.
 */
const OWN_MESSAGES = [
  /^(?:MountVolume\.SetUp failed for volume "[\w.-]+" : |volume "[\w.-]+": )?(?:configmap|secret|persistentvolumeclaim) "[\w.-]+" not found$/,
  /^couldn't find key [\w.-]+ in (?:ConfigMap|Secret) [\w./-]+$/,
  /^(?:Error creating: )?pods "[\w.-]*" is forbidden: exceeded quota: [\w.-]+(?:, (?:requested|used|limited): [\w./=,-]+){3}$/,
  /^Job has reached the specified backoff limit$/,
  /^Job was active longer than specified deadline$/,
];

/** Takes the message of a status or an Event, which is foreign unless it is one of ours. */
export const reportedText = (message: string, instead: Wording): Wording =>
  OWN_MESSAGES.some((pattern) => pattern.test(message)) ? ownText(message) : foreignText(message, instead);
