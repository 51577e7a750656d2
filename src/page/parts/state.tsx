/** Shows a state by icon, color and word, so that no user has to rely on just one of the three. */
import type { ComponentChildren, JSX } from 'preact';

export type StatusTone = 'good' | 'wait' | 'bad' | 'calm';

const GOOD = ['running', 'ready', 'active', 'bound', 'available', 'healthy', 'leader', 'follower', 'approved,issued'];
const DONE = ['completed', 'complete', 'succeeded', 'terminated'];
const WAIT =
  /^(pending|containercreating|podinitializing|terminating|starting|scaling|cordoned|expiring|atmaximum|released|suspended|progressing|restarted|paused|candidate|learner|init:\d)/;
const BAD =
  /(backoff|error|err[a-z]*pull|failed|notready|silent|oomkilled|evicted|lost|invalid|unknown|unschedulable|pressure|nopods|notscheduled|notscaling|expired|notvalid|nocertificate|exceeded|deadline|unavailable|contentremains|warning|down|nodelost)/;

/** Returns the tone for a Kubernetes status text. */
export function statusToneOf(state: string): StatusTone {
  const word = state.toLowerCase();
  if (word.startsWith('ready,') || word.startsWith('notready')) return word.startsWith('not') ? 'bad' : 'wait';
  if (GOOD.includes(word)) return 'good';
  if (DONE.includes(word)) return 'calm';
  if (BAD.test(word)) return 'bad';
  if (WAIT.test(word)) return 'wait';
  const [, has, wants] = /^(\d+)\/(\d+)$/.exec(word) ?? [];
  if (has !== undefined && wants !== undefined) return Number(has) >= Number(wants) ? 'good' : 'wait';
  return 'calm';
}

export function StatusIcon({ tone }: { tone: StatusTone }): JSX.Element {
  return (
    <svg class={`sign ${tone}`} viewBox="0 0 12 12" aria-hidden="true">
      {tone === 'good' && <circle cx="6" cy="6" r="4" />}
      {tone === 'wait' && (
        <>
          <circle cx="6" cy="6" r="4" class="ring" />
          <path d="M6 2a4 4 0 0 0 0 8z" />
        </>
      )}
      {tone === 'bad' && <path d="M6 .8 11.6 11H.4z" />}
      {tone === 'calm' && <circle cx="6" cy="6" r="3.5" class="ring" />}
    </svg>
  );
}

/** Lets a long word such as CreateContainerConfigError wrap before a capital letter, and nowhere else. */
const breakable = (state: string): ComponentChildren =>
  state.split(/(?<=[a-z])(?=[A-Z])/).map((part, at) => (at === 0 ? part : [<wbr key={at} />, part]));

export function StatusBadge({ state, tone = statusToneOf(state) }: { state: string; tone?: StatusTone }): JSX.Element {
  return (
    <span class={`state ${tone}`}>
      <StatusIcon tone={tone} />
      <span>{breakable(state)}</span>
    </span>
  );
}
