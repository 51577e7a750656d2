/** Finds the port on which a Pod serves, and closes the connections that bypass a fault's proxy. */
import { existsSync, readFileSync } from 'node:fs';
import { KontikiError } from '#src/base/errors.ts';
import { findProgram, runSystemCommand } from '../system/commands.ts';

/** As /proc/net/tcp and tcp6 write 127.0.0.0/8 and ::1. */
const LOOPBACK = /^(0{16}FFFF0000)?.{6}7F$|^0{24}01000000$/;
const CLOSED_AT_ONCE_MAX = 200;

/** @throws POD_FAULT_REFUSED. */
export function chooseListeningPort(pid: number, wanted: number | undefined): number {
  const listeners = [`/proc/${pid}/net/tcp`, `/proc/${pid}/net/tcp6`]
    .filter(existsSync)
    .flatMap((file) => [...readFileSync(file, 'utf8').matchAll(/: (\w+):(\w+) \S+ 0A /g)])
    .filter(([, address]) => !LOOPBACK.test(address!));
  const ports = [...new Set(listeners.map((match) => Number.parseInt(match[2]!, 16)))];
  if (wanted === undefined ? ports.length === 1 : ports.includes(wanted)) return wanted ?? ports[0]!;
  const why = `'port' is ${wanted ?? 'missing'}; it must be one on which the Pod listens: ${ports.join(', ')}`;
  throw new KontikiError('POD_FAULT_REFUSED', ports.length === 0 ? 'it listens on no TCP port' : why, 'never');
}

/**
 * Closes the idle connections from other hosts to a port of this network namespace, and returns how many were open.
 * Clients expect a server to close idle ones, and connect again. Closing a busy one would add an error that nobody asked for.
 */
export async function closeIdleConnections(port: number, only: readonly string[] | undefined): Promise<number> {
  const ss = findProgram('ss');
  if (ss === undefined) throw new Error('the program ss is not installed on the node');
  const filter = ['state', 'established', `sport = :${port}`];
  const listed = await runSystemCommand(ss, ['--tcp', '--numeric', '--no-header', '--oneline', '--info', ...filter]);
  const hostOf = (end: string): string => end.replaceAll(/^\[(::ffff:)?|\]?:\d+$/g, '');
  const open = [...listed.matchAll(/^(\d+) +(\d+) +(\S+) +(\S+)(.*)/gm)].flatMap(
    ([, unread, unsent, own, peer, info]) => {
      if (hostOf(own!) === hostOf(peer!) || only?.includes(hostOf(peer!)) === false) return [];
      const agoMs = (name: string): number => Number(new RegExp(`${name}:(\\d+)`).exec(info!)?.[1] ?? 0);
      // Until the first data is sent, lastsnd counts from the handshake, and a waiting request would look answered.
      const hasAnswered =
        info!.includes('data_segs_out:') && agoMs('lastsnd') > 0 && agoMs('lastsnd') <= agoMs('lastrcv');
      return { peer, isIdle: unread === '0' && unsent === '0' && hasAnswered };
    },
  );
  const idle = open.flatMap(({ peer, isIdle }) => (isIdle ? `dst ${peer}` : [])).slice(0, CLOSED_AT_ONCE_MAX);
  if (idle.length > 0)
    await runSystemCommand(ss, ['--kill', '--tcp', '--numeric', ...filter, `and ( ${idle.join(' or ')} )`]);
  return open.length;
}
