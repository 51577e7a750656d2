/**
 * Runs inside an isolated machine (machine.ts): starts a node, runs the scenes of DIRECTORY/task.json, and writes
 * DIRECTORY/seen.json.
 */
import { readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { errorMessageOf } from '#src/base/errors.ts';
import { connect } from '../connection.ts';
import { compareStories } from './differences.ts';
import { type NodeKind, type Places, startNode, startProgram } from './nodes.ts';
import { FOLDERS, Player } from './player.ts';
import { startRegistry } from './registry.ts';
import type { Recording, Scene } from './scenes.ts';

export interface Task {
  kind: NodeKind;
  places: Places;
  scenes: Scene[];
  atOnce: number;
  /** The output of the real node. If it is given, a scene that differs from it is played once more. */
  expected?: Recording;
}

const { kind, places, scenes, atOnce, expected } = JSON.parse(readFileSync(process.argv[2] ?? '', 'utf8')) as Task;
process.env['PATH'] = [places.cache, dirname(process.execPath), process.env['PATH']].join(':');
process.env['KUBECACHEDIR'] = join(places.directory, 'kubectl-cache');
startRegistry(join(places.cache, 'images'), FOLDERS);
startProgram(places, 'outside', 'ip netns exec outside tool app outside -http :80 -udp :81'.split(' '));
const node = await startNode(kind, places);
process.env['KUBECONFIG'] = node.kubeconfig;
process.env['STATIC_PODS'] = node.staticPods;
const api = connect(node.kubeconfig);
const seen: Recording = {};

async function play(scene: Scene): Promise<void> {
  seen[scene.name] = await new Player(api, node)
    .play(scene)
    .catch((error: unknown) => ({ [scene.name]: { player: [`(the player failed: ${errorMessageOf(error)})`] } }));
  writeFileSync(join(places.directory, 'seen.json'), JSON.stringify(seen));
}

async function playAll(list: Scene[], players: number): Promise<void> {
  const secondsOf = ({ steps }: Scene): number => steps.reduce((sum, { wait = 1 }) => sum + wait, 0);
  const queue = list.toSorted((a, b) => secondsOf(b) - secondsOf(a));
  await Promise.all(
    Array.from({ length: Math.min(players, queue.length) }, async (_, turn) => {
      await sleep(turn * 300);
      for (let scene = queue.shift(); scene; scene = queue.shift()) await play(scene);
    }),
  );
}

const differs = ({ name }: Scene): boolean =>
  expected?.[name] !== undefined &&
  compareStories(expected[name] ?? {}, seen[name] ?? {}, kind).some(({ verdict }) => verdict === 'differs');

const together = scenes.filter(({ alone }) => !alone);
await playAll(together, atOnce);
// Timing and ordering depend on the load, so a difference is reported only if it appears again under less load.
const again = together.filter(differs);
if (again.length > 0) console.log(`${kind}: once more: ${again.map(({ name }) => name).join('; ')}`);
await playAll(again, Math.ceil(atOnce / 3));
for (const scene of scenes) if (scene.alone) await play(scene);
process.exit(0);
