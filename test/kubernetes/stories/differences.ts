/** Finds where the two clusters' views of a scenario differ, and which differences are accepted. */
import { readFileSync } from 'node:fs';

export interface Difference {
  path: string;
  real: unknown;
  ours: unknown;
}

const SHOWN_CHARS = 400;
const isMap = (value: unknown): value is Record<string, unknown> =>
  typeof value === 'object' && value !== null && !Array.isArray(value);

export function differences(real: unknown, ours: unknown, path = ''): Difference[] {
  if (JSON.stringify(real) === JSON.stringify(ours)) return [];
  if (/(labels|annotations)$/.test(path)) [real, ours] = [real ?? {}, ours ?? {}];
  if (Array.isArray(real) && Array.isArray(ours) && real.length === ours.length)
    [real, ours] = [{ ...real }, { ...ours }];
  if (!isMap(real) || !isMap(ours)) return [{ path, real, ours }];
  if (real['count'] !== ours['count']) return [{ path: `${path}.count`, real: real['count'], ours: ours['count'] }];
  const keys = new Set([...Object.keys(real), ...Object.keys(ours)]);
  return [...keys].flatMap((key) => differences(real[key], ours[key], path ? `${path}.${key}` : key));
}

const show = (value: unknown) => JSON.stringify(value)?.slice(0, SHOWN_CHARS) ?? 'nothing';
export const lineOf = ({ path, real, ours }: Difference): string =>
  `${path} | real: ${show(real)} | ours: ${show(ours)}`;

const ACCEPTED = (
  JSON.parse(readFileSync(new URL('accepted.json', import.meta.url), 'utf8')) as { difference: string; case?: string }[]
).map((one) => ({ line: new RegExp(one.difference), story: new RegExp(one.case ?? '') }));

export function isAccepted(storyName: string, difference: Difference): boolean {
  const text = lineOf(difference);
  return ACCEPTED.some(({ line, story }) => story.test(storyName) && line.test(text));
}
