/**
 * Kills and pauses the nodes of a local cluster. A dead or frozen node cannot end its own fault, and after `up --detach`
 * no command is there to do it. So each fault has a keeper: a detached shell that sends the signal, sleeps, and then
 * resumes the node or runs `kontiki start`. `kontiki stop` and `down` dismiss it.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { counted } from '#src/base/counted.ts';
import { KontikiError } from '#src/base/errors.ts';
import type { NodeFaultRecord } from '#src/base/pod-faults.ts';
import type { NodeProcessFault, NodeProcessFaults } from '#src/base/ports/node-fault-tools.ts';
import { dataDirectoryHolderPid } from '../disk/lock.ts';
import { silencingScripts } from '../pod-faults/pod-faults.ts';
import { findProgram } from '../system/commands.ts';
import { bootId, isSameProcessAlive, processStartTime } from '../system/process-identity.ts';
import { findVolumeProcessIds } from '../volume-process.ts';
import {
  dismissKeeper,
  type KeeperFile,
  keeperFolderOf,
  listLiveKeepers,
  readKeeperFiles,
  wakeKeeper,
} from './keeper-files.ts';

const MAIN = fileURLToPath(new URL('../../main.ts', import.meta.url));
const ENDED_FAULTS_KEPT = 16;
const SIGNALS = { pause: 'STOP', kill: 'KILL', watch: '0' } as const;

/**
 * The keeper sends the first signal too, or the end of a short pause could come before its beginning. What it has
 * done goes to its log, one word a line. A node whose disk has failed needs a moment to exit, hence the last sleep.
 * The time of the file `.lifted` is set first, so that it precedes all that the node does afterwards.
 */
const KEEPER = `log=$1 signal=$2 node=$3 others=$4 seconds=$5 nft=$6 rules=$7 undo=$8; shift 8
exec 3>&1 >"$log" 2>&1
lift() { [ "$signal" != STOP ] || kill -CONT "$node"; [ -z "$undo" ] || "$nft" "$undo"; undo=; }
trap '' PIPE; trap 'woken=1' USR1; trap 'lift; exit' TERM
read -r _ || exit
[ -z "$rules" ] || printf %s "$rules" | "$nft" -f - || exit
kill -"$signal" "$node" || { lift; exit; }
[ -z "$others" ] || kill -KILL $others
echo signalled; echo >&3; exec 3>&-
[ "$woken" ] || { sleep "$seconds" & wait $! || kill $!; }
true >"\${log%.log}.lifted"; lift; echo lifted
[ "$signal" = STOP ] && exit
[ -e "/proc/$node/exe" ] && sleep 1
[ -e "/proc/$node/exe" ] && exit
echo exited; "$@" && echo started`;

export const createNodeProcessFaults = (directory: string): NodeProcessFaults => ({
  prepare: (fault) => prepareKeeper(directory, fault),
  list: (node) => readKeeperFiles(join(directory, node)).map((file) => recordOf(join(directory, node), file)),
  end(node, id) {
    for (const file of listLiveKeepers(join(directory, node))) if (file.record.id === id) wakeKeeper(file);
  },
});

const refusal = (message: string): KontikiError => new KontikiError('POD_FAULT_REFUSED', message, 'never');
const pathOf = (data: string, { record }: NodeProcessFault, type: 'json' | 'log' | 'lifted'): string =>
  join(keeperFolderOf(data), `${record.id}.${type}`);

async function prepareKeeper(directory: string, fault: NodeProcessFault): ReturnType<NodeProcessFaults['prepare']> {
  const { record, action, lost } = fault;
  const data = join(directory, record.node);
  const nodePid = await dataDirectoryHolderPid(data);
  if (nodePid === undefined) throw refusal(`${record.node} does not run on this machine`);
  const earlier = listLiveKeepers(data);
  if (action === 'pause' && earlier.some((one) => one.action === 'pause'))
    throw refusal(`${record.node} is still under the fault pause; wait for its end`);
  mkdirSync(keeperFolderOf(data), { recursive: true, mode: 0o700 });
  const ended = readKeeperFiles(data).filter(({ keeper }) => !isSameProcessAlive(keeper));
  for (const old of ended.slice(0, -ENDED_FAULTS_KEPT)) removeFiles(data, old);
  const { rules, undo } = silencingScripts(lost?.links ?? []);
  const others = lost === undefined ? [] : findVolumeProcessIds(data);
  const args = [pathOf(data, fault, 'log'), SIGNALS[action], nodePid, others.join(' '), record.forMs / 1000];
  const start = [process.execPath, MAIN, 'start', record.node, '--data', directory];
  const child = spawn(
    '/bin/sh',
    ['-c', KEEPER, 'kontiki-fault', ...args.map(String), findProgram('nft') ?? 'nft', rules, undo, ...start],
    {
      detached: true,
      cwd: '/',
      stdio: ['pipe', 'pipe', 'ignore'],
    },
  );
  await once(child, 'spawn');
  child.stdin.on('error', () => undefined); // The keeper has exited, which `begin` reports.
  const hasSignalled = new Promise<boolean>((resolve) => {
    child.stdout.once('data', () => resolve(true)).once('close', () => resolve(false));
  });
  const keeper = { pid: child.pid!, started: processStartTime(child.pid!) ?? '', bootId: bootId() };
  try {
    writeFileSync(pathOf(data, fault, 'json'), JSON.stringify({ ...fault, keeper, nodePid } satisfies KeeperFile));
  } catch (error) {
    child.stdin.end();
    throw error;
  }
  return {
    cancel: () => void child.stdin.end(),
    async begin() {
      // The keeper of a fault of the disk would start the node before this fault's end.
      if (action === 'kill') earlier.filter((one) => one.action === 'watch').forEach(dismissKeeper);
      child.stdin.end('\n');
      if (!(await hasSignalled)) throw refusal(`${record.node}: ${readLog(data, fault).lines.join('; ')}`);
    },
  };
}

function removeFiles(data: string, fault: NodeProcessFault): void {
  for (const type of ['json', 'log', 'lifted'] as const) rmSync(pathOf(data, fault, type), { force: true });
}

function readLog(data: string, fault: NodeProcessFault): { lines: string[]; atMs: number } {
  const path = pathOf(data, fault, 'log');
  if (!existsSync(path)) return { lines: [], atMs: fault.record.beganAtMs };
  return { lines: readFileSync(path, 'utf8').trim().split('\n'), atMs: Math.round(statSync(path).mtimeMs) };
}

function recordOf(data: string, file: KeeperFile): NodeFaultRecord {
  const { action, lost, keeper, nodePid } = file;
  const lifted = statSync(pathOf(data, file, 'lifted'), { throwIfNoEntry: false });
  const record = { ...file.record, ...(lifted && { liftedAtMs: Math.floor(lifted.mtimeMs) }) };
  if (isSameProcessAlive(keeper)) return record;
  const { lines, atMs } = readLog(data, file);
  const acted = lines.includes(action === 'watch' ? 'exited' : 'signalled');
  if (!acted) return { ...record, ended: { atMs, acted, did: 'its process was left alone' } };
  if (action === 'pause')
    return { ...record, ended: { atMs, acted, did: `froze and resumed its process (pid ${nodePid})` } };
  const pods =
    lost === undefined ? '' : ` and ${counted(lost.containers, 'container')} of ${counted(lost.links.length, 'Pod')}`;
  const death = action === 'watch' ? 'it exited, since its disk failed' : `killed its process (pid ${nodePid})${pods}`;
  const isBack = lines.includes('started');
  const did = `${death}; ${isBack ? 'it runs again' : `it is not ready again, see 'kontiki start ${record.node}'`}`;
  return { ...record, ended: { atMs, acted, did } };
}
