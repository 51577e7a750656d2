/** Declares the node setting `times`, and the constraints between them. Pure. */
import { integerRangeValidator, invalidFieldError } from '#src/base/validators.ts';
import type { ReplicaSettings } from '#src/consensus/replica/settings.ts';
import { FEDERATION_TIMES } from '#src/federation/settings.ts';
import { parseSetting, settingSection, type SettingValues } from './setting-row.ts';

const time = (defaultMs: number, doc: string) => ({
  check: integerRangeValidator(10, 3_600_000),
  default: defaultMs,
  doc,
});

const TIME_ROWS = {
  heartbeatMs: time(50, 'heartbeat interval of a busy leader'),
  electionMinMs: time(300, 'shortest election timeout'),
  electionMaxMs: time(600, 'longest election timeout; each one is random between the two'),
  leaseRenewMs: time(10_000, 'interval at which a node renews its Lease'),
  nodeGraceMs: time(
    40_000,
    'silence until a node is `Unknown`; a node that joined with a longer time keeps it. [Shorter with replicated volumes](volumes.md#failover-times)',
  ),
  podEvictionMs: time(
    300_000,
    'further silence until its Pods are replaced; with the default, [stateless Pods](nodes.md#a-lost-machine) do not wait',
  ),
  voterReplaceMs: time(30_000, 'silence until a standby replaces a voter'),
  powerCutWaitMs: time(
    30_000,
    'how long nodes with a torn last write wait for a missing voter after [a power cut](failures.md#torn-and-lost-writes)',
  ),
  leaderWaitMs: time(
    5000,
    'how long a request waits for an election before 503; if no majority of voters answers, only 2 s or two election timeouts',
  ),
  federationHeartbeatMs: time(
    FEDERATION_TIMES.federationHeartbeatMs,
    "heartbeat interval of a [federation](../federation.md)'s leader",
  ),
  federationElectionMs: time(
    FEDERATION_TIMES.federationElectionMs,
    'shortest election timeout of a federation; the longest is twice that',
  ),
  clusterGraceMs: time(FEDERATION_TIMES.clusterGraceMs, "silence until other clusters take over a cluster's replicas"),
};

export type NodeTimingSettings = SettingValues<typeof TIME_ROWS>;

/** Times that must be a multiple of another, so that a few lost heartbeats are not taken for a failure. */
const MULTIPLES = [
  { long: 'electionMinMs', short: 'heartbeatMs', factor: 3, text: 'three heartbeats' },
  { long: 'federationElectionMs', short: 'federationHeartbeatMs', factor: 5, text: 'five heartbeats' },
  { long: 'nodeGraceMs', short: 'leaseRenewMs', factor: 2, text: 'twice leaseRenewMs' },
] as const;

export const TIMES_SECTION = settingSection(TIME_ROWS, (times, given) => {
  const invalid = (key: keyof NodeTimingSettings, want: string) => invalidFieldError(`times.${key}`, times[key], want);
  // If two times conflict, the error names the one that the user set, not the default.
  for (const { long, short, factor, text } of MULTIPLES)
    if (times[long] < factor * times[short])
      throw given[long] === undefined
        ? invalid(short, `at most ${Math.floor(times[long] / factor)}, or ${long} longer: ${text}`)
        : invalid(long, `at least ${text} (${factor * times[short]})`);
  if (times.electionMaxMs <= times.electionMinMs)
    throw given['electionMaxMs'] === undefined
      ? invalid('electionMinMs', `below electionMaxMs (${times.electionMaxMs})`)
      : invalid('electionMaxMs', `above electionMinMs (${times.electionMinMs})`);
  return times;
});

/** Parses the setting `times`, with defaults for the values that are not given. @throws CONFIG_INVALID. */
export const parseNodeTimingSettings = (input: unknown): NodeTimingSettings =>
  parseSetting(TIMES_SECTION, input ?? {}, 'times');

export const KUBERNETES_DEFAULT_TIMINGS = parseNodeTimingSettings({});

/** Returns the settings of a server's replica that follow from its timings. */
export function replicaSettingsFromTimes(times: NodeTimingSettings): Partial<ReplicaSettings> {
  const { heartbeatMs, electionMinMs, electionMaxMs, powerCutWaitMs, leaderWaitMs } = times;
  const electionSpread = (electionMaxMs - electionMinMs) / electionMinMs;
  return { heartbeatMs, electionMs: electionMinMs, electionSpread, doubtMs: powerCutWaitMs, leaderWaitMs };
}
