/** Checks the quality of the link to another machine: its packet loss and round-trip time. */
import { networkInterfaces } from 'node:os';
import {
  type DiagnosedPeer,
  type DiagnosticFinding,
  isLossyPeerLink,
  type LinkPingStats,
} from '#src/cluster/findings.ts';
import { findProgram, runSystemCommand } from '#src/drivers/system/commands.ts';

const PACKETS = 40;
const INTERVAL_S = 0.025;
/** The number of lost packets that is tolerated, since one may be lost by chance. */
const LOST_MAX = 1;
/**
 * The longest acceptable round-trip time. The election timeout of 300 ms is ten round trips of 30 ms; a link slower
 * than this limit needs a much longer election timeout.
 */
const ROUND_TRIP_MS_MAX = 100;

/**
 * Checks the link to a member. Undefined for a member on this machine, and if no ping is answered, in which case the
 * port check is more informative.
 */
export async function diagnosePeerLink({
  name,
  peer,
  link = {},
}: DiagnosedPeer): Promise<DiagnosticFinding | undefined> {
  const ping = findProgram('ping');
  const host = peer.slice(0, peer.lastIndexOf(':'));
  const isHere = Object.values(networkInterfaces()).some((own) => own?.some(({ address }) => address === host));
  if (isHere) return undefined;
  const known = diagnosePeerLinkFromStats(name, link);
  // A warning from the nodes' own link statistics takes precedence over the ping test, because occasional loss may not
  // show in a one-second test.
  if (ping === undefined || known.level === 'warning') return known;
  const args = ['-q', '-n', '-c', String(PACKETS), '-i', String(INTERVAL_S), '-W', '1', host];
  const said = await runSystemCommand(ping, args).catch(() => undefined);
  return said === undefined ? undefined : diagnosePeerLinkFromPing(name, said);
}

const LOSS = {
  effect: 'lost packets are retransmitted: some writes are slow, and leaders may change',
  remedy: `look at the cable, the switch or the radio link; 'ip -s link' counts errors on both machines`,
};

/** Evaluates a link from the nodes' own statistics, which come from one ping per second. */
export function diagnosePeerLinkFromStats(name: string, link: LinkPingStats): DiagnosticFinding {
  const check = `link to ${name}`;
  const { answers = 0, late = 0, rttMs = 0 } = link;
  const isPoor = isLossyPeerLink(link);
  if (isPoor === undefined)
    return {
      check,
      level: 'unknown',
      measured: 'not measured: the program ping is missing, and the nodes are linked for less than half a minute',
      remedy: INSTALL_PING_COMMAND,
    };
  const measured = `${late} of the last ${answers} answers came late, the round trip takes ${rttMs.toFixed(1)} ms`;
  return isPoor ? { check, level: 'warning', measured, ...LOSS } : { check, level: 'ok', measured };
}

export const INSTALL_PING_COMMAND = 'apt install iputils-ping';

/** Evaluates a link from `said`, the summary that ping prints. */
export function diagnosePeerLinkFromPing(name: string, said: string): DiagnosticFinding | undefined {
  const [, sent, received] = /(\d+) packets transmitted, (\d+)(?: packets)? received/.exec(said) ?? [];
  const [, average] = /= [\d.]+\/([\d.]+)\//.exec(said) ?? [];
  if (sent === undefined || received === undefined || average === undefined) return undefined;
  const lost = Number(sent) - Number(received);
  const check = `link to ${name}`;
  const measured = `${lost} of ${sent} packets lost, the round trip takes ${Number(average).toFixed(1)} ms`;
  if (lost > LOST_MAX)
    return {
      check,
      level: 'warning',
      measured,
      ...LOSS,
    };
  if (Number(average) > ROUND_TRIP_MS_MAX)
    return {
      check,
      level: 'warning',
      measured,
      effect: 'a write waits for the answers of a majority of the voters, and failover is slower',
      remedy: `if ${name} is far away, demote it ('kontiki member demote ${name}'); otherwise look for traffic that saturates the link`,
    };
  return { check, level: 'ok', measured };
}
