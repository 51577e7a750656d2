/**
 * Compares the output of a real Kubernetes node and a Kontiki node for one test scene (a file in scenes/). Pure, apart
 * from reading accepted.json.
 */
import { readFileSync } from 'node:fs';
import type { Stories } from './scenes.ts';

interface Accepted {
  /** Regular expressions that match the scenario's name and the printed line. */
  case?: string;
  difference?: string;
  /** The engine that the entry applies to; both engines if absent. */
  engine?: string;
}

export type Verdict = 'same' | 'wording' | 'accepted' | 'differs';

export interface Comparison {
  story: string;
  /** The worst verdict among the scenario's lines. */
  verdict: Verdict;
  lines: { step: string; text: string; verdict: Verdict }[];
}

const ACCEPTED = JSON.parse(readFileSync(new URL('accepted.json', import.meta.url), 'utf8')) as Accepted[];

export function compareStories(real: Stories, ours: Stories, engine: string): Comparison[] {
  return keysOf(real, ours).map((story) => {
    const steps = keysOf(real[story], ours[story]).toSorted((a, b) => parseInt(a) - parseInt(b));
    const lines = steps.flatMap((step) =>
      differingLines(real[story]?.[step] ?? [], ours[story]?.[step] ?? []).map((text) => ({
        step,
        text,
        verdict: verdictOf(text, story, engine),
      })),
    );
    const worst = (['differs', 'accepted', 'wording'] as const).find((one) =>
      lines.some(({ verdict }) => verdict === one),
    );
    return { story, verdict: worst ?? 'same', lines };
  });
}

const keysOf = (a: object = {}, b: object = {}): string[] => Object.keys({ ...a, ...b });

function verdictOf(text: string, story: string, engine: string): Verdict {
  if (/^(real|ours): words:/.test(text)) return 'wording';
  const fits = (rule: Accepted): boolean =>
    (rule.engine ?? engine) === engine &&
    new RegExp(rule.case ?? '').test(story) &&
    new RegExp(rule.difference ?? '').test(text);
  return ACCEPTED.some(fits) ? 'accepted' : 'differs';
}

function differingLines(real: string[], ours: string[]): string[] {
  const surplus = [...ours];
  const missing = real.filter((line) => {
    const at = surplus.findIndex((other) => isSame(line, other));
    if (at >= 0) surplus.splice(at, 1);
    return at < 0;
  });
  const lines = [...missing.map((line) => `real: ${line}`), ...surplus.map((line) => `ours: ${line}`)];
  if (lines.length > 0 || real.every((line, at) => isSame(line, ours[at] ?? ''))) return lines;
  return [`order: real ${real.join(' | ')}`, `order: ours ${ours.join(' | ')}`];
}

/** Compares two lines. A number after ~ is a time in seconds and may differ by 2.5 s plus 20 %. */
function isSame(real: string, ours: string): boolean {
  const shape = (line: string): string => line.replaceAll(/~[\d.]+/g, '~');
  const times = (line: string): number[] => [...line.matchAll(/~([\d.]+)/g)].map(([, seconds]) => Number(seconds));
  return (
    shape(real) === shape(ours) &&
    times(real).every((time, at) => Math.abs(time - (times(ours)[at] ?? 0)) <= 2.5 + time / 5)
  );
}
