/** Watches and lists at resourceVersions that a server no longer has or does not have yet. */
import { setTimeout as sleep } from 'node:timers/promises';
import { get, put, post, type Answer, type Step } from '../requests/case.ts';
import { boats, configMap, define, inside, version } from '../requests/objects.ts';
import { playUntil } from '../requests/play.ts';
import type { Server } from '../requests/server.ts';

const FUTURE = 10 ** 12;
/** The number of 900 KB writes that exceeds the 32 MB of history that Kontiki keeps. */
const LARGE_WRITES = 45;

export async function playWatches(to: Server, namespace: string, isReal: boolean): Promise<Map<string, Answer>> {
  const play = (step: Step) => playUntil(to, step, { namespace, answers: [] });
  const maps = inside('configmaps');
  const old: string = (await play(post(maps, configMap('large')))).body.metadata.resourceVersion;
  // The resourceVersion expires for different reasons: the real server has no history of a kind from before its
  // definition, and Kontiki's history is limited in size.
  for (let at = 0; at < (isReal ? 2 : LARGE_WRITES); at += 1)
    await play(put(`${maps}/large`, configMap('large', {}, { text: `${at}`.padEnd(900_000) })));
  await sleep(1000);
  if (isReal) for (const step of define(version({ type: 'object' }))) await play(step);
  const all = isReal ? boats() : maps;
  const watch = `${all}?labelSelector=none&watch=1&timeoutSeconds=1`;
  const steps: Record<string, Step> = {
    'watch from an expired version': get(`${watch}&resourceVersion=${old}`, { until: '"code":410' }),
    'the same with bookmarks': get(`${watch}&allowWatchBookmarks=true&resourceVersion=${old}`),
    'the same for one name': get(`${watch}&fieldSelector=metadata.name=x&resourceVersion=${old}`),
    'watch from a future version': get(`${watch}&resourceVersion=${FUTURE}`),
    'list at a future version': get(`${all}?resourceVersion=${FUTURE}`),
    'watch from no number': get(`${watch}&resourceVersion=x`),
  };
  const answers = new Map<string, Answer>();
  for (const [name, step] of Object.entries(steps)) answers.set(`expired: ${name}`, await play(step));
  return answers;
}
