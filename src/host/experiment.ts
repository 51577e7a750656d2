/**
 * Equips a node of an experiment on real processes with the rules and settings under test, and with fault-injecting
 * ports. Only `kontiki lab` starts such nodes. It sets a variable in their environment, and the same text must be in a
 * file next to their data, because processes outside the experiment may inherit the variable. No other node
 * reads faults from a file.
 */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { Disk } from '#src/base/ports/disk.ts';
import type { Transport } from '#src/base/ports/transport.ts';
import type { ReplicaSettings } from '#src/consensus/replica/replica.ts';
import { withFaultyDisk } from '#src/drivers/experiment/faulty-disk.ts';
import { InjectedFaultLeases } from '#src/drivers/experiment/leases.ts';
import { withFaultyLinks } from '#src/drivers/experiment/links.ts';
import type { NodeOptions } from '#src/node/options.ts';
import { loadRaftRules } from './rules-module.ts';
import { createFileStepRecorder } from './step-file.ts';

export const EXPERIMENT_ENV_VARIABLE = 'KONTIKI_EXPERIMENT';
/**
 * The file in the cluster's directory that records which experiment owns it and what its nodes test. It is hidden,
 * because a cluster can be created only in a directory without visible files.
 */
export const EXPERIMENT_OWNER_FILE = '.experiment';

/** The content of the environment variable, as JSON. */
export interface ExperimentVariant {
  settings: Partial<ReplicaSettings>;
  /** The path of a module with rules. */
  rules?: string | undefined;
  votersMax?: number | undefined;
  keepsSlowLeader?: boolean | undefined;
  /** True if an idle leader keeps its pace of heartbeats, unless `rules` decide that. */
  hasSteadyHeartbeats?: boolean | undefined;
  /** True if the node records its steps for a waterfall. */
  recordsSteps?: boolean | undefined;
}

export interface ExperimentOverrides {
  disk: (disk: Disk) => Disk;
  transport: (transport: Transport) => Transport;
  options: Pick<NodeOptions, 'replica' | 'rules' | 'votersMax' | 'keepsSlowLeader' | 'steps'>;
}

/**
 * Loads the rules, settings and fault injection that an experiment adds to a node; undefined unless the node belongs to
 * an experiment.
 * @throws CONFIG_INVALID, LAB_RULES.
 */
export async function experimentOverridesFor(
  data: string,
  { log, ...own }: { log: Log; node: string; clock: Clock },
): Promise<ExperimentOverrides | undefined> {
  const given = process.env[EXPERIMENT_ENV_VARIABLE];
  if (given === undefined) return undefined;
  if (!isExperimentDirectory(join(data, '..'), given)) {
    const message = `${EXPERIMENT_ENV_VARIABLE} is set, and ${data} does not belong to the experiment that set it; remove it from the environment`;
    throw new KontikiError('CONFIG_INVALID', message, 'never');
  }
  let tried: ExperimentVariant;
  try {
    tried = JSON.parse(given) as ExperimentVariant;
  } catch (error) {
    const message = `${EXPERIMENT_ENV_VARIABLE} is not valid JSON (${errorMessageOf(error)}); only 'kontiki lab' sets it, so remove it`;
    throw new KontikiError('CONFIG_INVALID', message, 'never', error);
  }
  log.warn('this node belongs to a kontiki lab test cluster, and accepts injected faults');
  const rules = await loadRaftRules(tried.rules);
  const leases = new InjectedFaultLeases(data);
  return {
    disk: (disk) => withFaultyDisk(disk, leases),
    transport: (transport) => withFaultyLinks(transport, leases),
    options: {
      replica: tried.settings,
      rules: tried.hasSteadyHeartbeats === true ? { rests: () => false, ...rules } : rules,
      ...(tried.keepsSlowLeader === true && { keepsSlowLeader: true }),
      ...(tried.recordsSteps === true && { steps: createFileStepRecorder({ data, ...own }) }),
      ...(tried.votersMax !== undefined && { votersMax: tried.votersMax }),
    },
  };
}

/** Returns true if the directory belongs to the experiment that set the variable to `given`. */
export function isExperimentDirectory(directory: string, given: string): boolean {
  try {
    return readFileSync(join(directory, EXPERIMENT_OWNER_FILE), 'utf8').split('\n').includes(given);
  } catch {
    return false; // The directory belongs to no experiment.
  }
}
