/**
 * Keeps the kernel's Service table up to date: writes it in full once, then only the differences. When nothing has
 * changed, it checks a stamp in the table to confirm that no other program has replaced it, and periodically rewrites
 * it. If the kernel rejects a table, it writes as much as the kernel accepts.
 */
import { randomInt } from 'node:crypto';
import { createCidrMatcher } from '#src/base/cidr.ts';
import type { DataplaneServicePort } from '#src/base/ports/dataplane.ts';
import type { Log } from '#src/base/ports/log.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import { runInTimeSlices, TimeSlicer } from '#src/base/slices.ts';
import { createClock } from '../clock.ts';
import { runSystemCommand } from '../system/commands.ts';
import { NFT_IPV4, type NftFamily } from './family.ts';
import { applyNftTableReduction, findNftTableReduction, type NftTableReduction } from './reduced-rules.ts';
import { logRestoredNetworkState } from './restored.ts';
import {
  renderServiceTableChange,
  isNftObjectMissing,
  renderServiceTable,
  renderServiceTableStamp,
  clusterNftTableName,
  type ServiceTableVariant,
  type ServiceTableNetwork,
} from './service-nftables.ts';
import { ServiceNftTable } from './service-table.ts';
import type { ProblemKind } from '#src/base/ports/problems.ts';
import { reportOrClearProblem } from '#src/base/problems.ts';

/**
 * The interval at which the whole table is written again: another program may have removed single elements, which the stamp
 * does not show.
 */
const RENEW_MS = 600_000;
/**
 * The rewrite interval for a small table, or while parts are omitted. It is slightly shorter than the interval at which
 * unchanged rules are reapplied.
 */
const SOON_RENEW_MS = 25_000;
/** A table with up to this many ports is cheap to write. */
const SMALL_TABLE_MAX = 500;
const STAMP_MAX = 2 ** 31;

export interface ServiceTableWriter {
  apply: (network: ServiceTableNetwork, services: readonly DataplaneServicePort[]) => Promise<void>;
}

export function createServiceTableWriter(options: { nft: string; log: Log; family?: NftFamily }): ServiceTableWriter {
  const { nft, log, family = NFT_IPV4 } = options;
  const write = (text: string): Promise<string> => runSystemCommand(nft, ['-f', '-'], text);
  const stamp = randomInt(1, STAMP_MAX);
  const clock = createClock();
  const sliced = <T>(work: Iterator<unknown, T>): Promise<T> => runInTimeSlices(work, new TimeSlicer(clock, Infinity));
  /** The table that is loaded in the kernel; undefined if unknown. */
  let table: ServiceNftTable | undefined;
  let wroteAllMs = -Infinity;
  /** The last written `needPodSource` ranges. They are part of the fixed chains, which only a full write changes. */
  let needPodSource = '';
  /** The parts omitted from the table; undefined if the kernel has the full desired table. */
  let reduction: NftTableReduction | undefined;
  const partial = partialKinds();

  /** Whether the table still has this process's stamp; undefined if nft fails for another reason. */
  async function isIntact({ clusterId }: ServiceTableNetwork): Promise<boolean | undefined> {
    return await runSystemCommand(nft, ['list', 'set', family.ip, clusterNftTableName(clusterId), 'stamp']).then(
      (listed) => listed.includes(`0x${stamp.toString(16).padStart(8, '0')}`),
      (error: unknown) => (isNftObjectMissing(error) ? false : undefined),
    );
  }

  const load = (network: ServiceTableNetwork, services: readonly DataplaneServicePort[]): Promise<ServiceNftTable> =>
    sliced(ServiceNftTable.steps(services, createCidrMatcher(network.clusterPodCidr)));

  /** Writes the whole table, keeping the clients' affinity entries where possible. */
  async function writeTable(
    network: ServiceTableNetwork,
    services: readonly DataplaneServicePort[],
    form: ServiceTableVariant,
  ): Promise<void> {
    const writeAs = async (how: 'renew' | 'replace'): Promise<void> => {
      const next = await load(network, services);
      await write(
        renderServiceTable(network, next, { how, family, form }) + renderServiceTableStamp(network, stamp, family),
      );
      table = next;
      wroteAllMs = performance.now();
    };
    if (form === 'basic') return await writeAs('replace');
    // Unused chains of an earlier process stay, empty, until the table is removed.
    await writeAs('renew').catch(async (error: unknown) => {
      // The existing table is probably from another version. If the cause is something else, the replacement fails too.
      log.debug('rebuilding the Service rules', { error: errorMessageOf(error) });
      await writeAs('replace');
    });
  }

  async function writeAll(network: ServiceTableNetwork, services: readonly DataplaneServicePort[]): Promise<void> {
    table = undefined;
    try {
      await writeTable(network, services, 'full');
      reduction = undefined;
      partial.report(log, undefined, '');
    } catch (refusal) {
      const accepts = (some: readonly DataplaneServicePort[], form: ServiceTableVariant): Promise<boolean> =>
        load(network, some)
          .then((state) =>
            runSystemCommand(nft, ['-f', '-', '-c'], renderServiceTable(network, state, { family, form })),
          )
          .then(
            () => true,
            () => false,
          );
      const before = reduction;
      // Reuse the last reduced table if its rejected Services are unchanged and the kernel still accepts it, which
      // avoids a new search.
      const isSame = before !== undefined && [...before.substitutes.keys()].every((one) => services.includes(one));
      reduction =
        isSame && (await accepts(applyNftTableReduction(services, before), before.form))
          ? before
          : await findNftTableReduction(services, accepts);
      partial.report(log, reduction, errorMessageOf(refusal));
      if (reduction === undefined) throw refusal;
      await writeTable(network, applyNftTableReduction(services, reduction), reduction.form);
    }
  }

  return {
    async apply(network, services) {
      const known = table;
      const isDue = performance.now() - wroteAllMs > (reduction === undefined ? RENEW_MS : SOON_RENEW_MS);
      const before = needPodSource;
      needPodSource = network.needPodSource?.join() ?? '';
      if (known === undefined || isDue || needPodSource !== before) return await writeAll(network, services);
      // The content of the kernel's table is unknown until the write has ended.
      table = undefined;
      try {
        const wanted = reduction === undefined ? services : applyNftTableReduction(services, reduction);
        const text = renderServiceTableChange(network, await sliced(known.updateSteps(wanted)), family);
        if (text !== '') await write(text);
        const isRenewed = services.length <= SMALL_TABLE_MAX && performance.now() - wroteAllMs > SOON_RENEW_MS;
        if (!isRenewed && (text !== '' || (await isIntact(network)) === true)) {
          table = known;
          return;
        }
      } catch (error) {
        log.info('an incremental update of the Service rules failed; rewriting all rules', {
          error: errorMessageOf(error),
        });
      }
      const wasRemoved = (await isIntact(network)) === false;
      await writeAll(network, services);
      if (wasRemoved) logRestoredNetworkState(log, 'the rules of Services were removed');
    },
  };
}

/** Reports the problems of a table with omitted parts. Each IP family has its own problem kinds. */
function partialKinds(): { report(log: Log, reduction: NftTableReduction | undefined, cause: string): void } {
  const kindOf = (effect: string): ProblemKind => ({
    part: 'service-rules',
    effect: `${effect} All other Services work.`,
    afterMs: 0,
    remedy: 'Update nftables or the kernel, or change the Service; the rules are tried again every 30 s.',
  });
  const FEATURES =
    'session affinity, internalTrafficPolicy Local between nodes of one machine, or addresses with source ranges';
  const basic = kindOf(`On this machine Services have no ${FEATURES}, and node ports do not answer at 127.0.0.1.`);
  const simplified = kindOf(`On this machine that Service has no ${FEATURES}.`);
  const leftOut = kindOf('That Service does not answer on this machine.');
  return {
    report({ problems }, reduction, cause) {
      const { form, substitutes = new Map<DataplaneServicePort, DataplaneServicePort | undefined>() } = reduction ?? {};
      reportOrClearProblem(problems, basic, form === 'basic' ? cause : undefined);
      const keys = (isLeftOut: boolean): string[] =>
        [...substitutes].flatMap(([{ id }, substitute]) => ((substitute === undefined) === isLeftOut ? id : []));
      for (const [kind, ids] of [
        [simplified, keys(false)],
        [leftOut, keys(true)],
      ] as const)
        reportOrClearProblem(problems, kind, ids.length === 0 ? undefined : `Service ${ids.join(', ')}: ${cause}`);
    },
  };
}
