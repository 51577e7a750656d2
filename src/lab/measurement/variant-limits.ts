/**
 * Finds the settings and faults that a measurement's variant cannot honour: above all, features of Kontiki's Raft
 * replicas that a plug-in consensus protocol (a "core") lacks. Each is refused, or named below the results, so that no
 * figure is credited to it. Pure.
 */
import { type Experiment, type LabVariant, worldOfVariant, type ExperimentWorld } from './experiment.ts';
import type { InjectedFaultKind } from '#src/sim/fault-kinds.ts';
import type { YamlField } from '#src/lab/fields.ts';

const FAULTS_THAT_CORES_LACK: Partial<Record<InjectedFaultKind, string>> = {
  transfer: 'a core cannot hand leadership over',
  remove: "a core's members do not change",
  'last-heartbeat': "it reads the messages of Kontiki's replicas",
};

/** The settings of Kontiki's replicas. `core: kontiki` has only the first three, and other cores have none. */
const CORE_TIMING_SETTINGS = ['tickMs', 'heartbeatMs', 'electionMs'];
const REPLICA_SETTINGS = [
  ...CORE_TIMING_SETTINGS,
  ...['electionSpread', 'timeoutStretchMax', 'reads', 'diskHangMs', 'snapshotEntries', 'trailingEntries'],
  ...['appendBytesMax', 'uncommittedBytesMax', 'voters', 'slowLeader'],
];

/** Returns the rules and settings of a variant that its core does not read. */
export function fieldsIgnoredByCore({ core, rules, settings }: LabVariant): string[] {
  if (core === undefined) return [];
  const isKontiki = core === 'kontiki';
  const isIgnored = (name: string): boolean =>
    REPLICA_SETTINGS.includes(name) && !(isKontiki && CORE_TIMING_SETTINGS.includes(name));
  return [...(rules === undefined || isKontiki ? [] : ['rules']), ...Object.keys(settings).filter(isIgnored)];
}

const SETTING_NEEDS: readonly {
  names: string[];
  needs: string;
  isMet: (variant: LabVariant, world: ExperimentWorld) => boolean;
}[] = [
  {
    names: ['imageMegabytes'],
    needs: "a 'bandwidth' in 'network', and a 'story' with a new image",
    isMet: (_, { network, story }) => network.bandwidth !== undefined && story !== undefined,
  },
  {
    names: ['cpuWeight', 'memoryWeight', 'gpuWeight'],
    needs: "'schedulerName: bin-packing-scheduler', and no 'policy'",
    isMet: ({ settings, policy }) => policy === undefined && settings['schedulerName'] === 'bin-packing-scheduler',
  },
  {
    names: ['percentageOfNodesToScore'],
    needs: "'workload.nodes': a drawn workload has 60 nodes, and at least 100 are scored",
    isMet: (_, { workload }) => workload?.nodes !== undefined,
  },
  {
    names: ['actorLeaseMs'],
    needs: "'actorsOn' another member than the leader",
    isMet: ({ settings }) => (settings['actorsOn'] ?? 'leader') !== 'leader',
  },
];

type Fields = Record<'tier' | 'faults' | 'settings' | 'safety' | 'variants' | 'vary' | 'core', YamlField>;

export function rejectWhatCannotAct(experiment: Experiment, top: Fields): void {
  const { variants, safety } = experiment;
  const blamed = [top.variants, top.vary, top.core, top.settings].find(({ isGiven }) => isGiven) ?? top.tier;
  for (const { names, needs, isMet } of SETTING_NEEDS)
    for (const name of names) {
      const having = variants.filter((variant) => isSet(variant, name));
      if (having.length > 0 && !having.some((variant) => isMet(variant, worldOfVariant(experiment, variant))))
        blamed.noteIdle(`has '${name}', which acts only with ${needs}`);
    }
  for (const variant of variants) {
    const world = worldOfVariant(experiment, variant);
    const refuse = (message: string): void => blamed.refuse(`${variant.name} ${message}`);
    const hasCore = variant.core !== undefined;
    for (const kind of hasCore ? world.faults.flatMap(({ kinds }) => kinds) : []) {
      const reason = FAULTS_THAT_CORES_LACK[kind];
      if (reason !== undefined) refuse(`has a core, which cannot get the fault '${kind}': ${reason}`);
    }
    if (variant.mutations.length > 0 && (hasCore || world.tier === 'federation' || world.tier === 'scheduler'))
      refuse("has 'mutations', which need Kontiki's replicas in 'tier: consensus' or 'tier: nodes'");
    // A setting at the top of a file may be meant for the variants without a core. The report then says so.
    for (const name of fieldsIgnoredByCore(variant))
      if (variants.every((other) => !isSet(other, name) || fieldsIgnoredByCore(other).includes(name)))
        refuse(`has a core, which does not read '${name}'; set that in the core itself`);
    if (safety.tier === 'nodes' && safety.count !== 0 && hasCore)
      top.safety.refuse(`cannot run the core of ${variant.name} in 'tier: nodes'; leave its 'tier' out`);
    const { actorsOn } = variant.settings;
    const needed = actorsOn === 'follower' ? 2 : Number(/^n(\d)$/.exec(String(actorsOn))?.[1] ?? 1);
    if (needed > world.members) refuse(`has 'actorsOn: ${actorsOn}', which needs ${needed} members`);
  }
}

const isSet = ({ rules, settings }: LabVariant, name: string): boolean =>
  name === 'rules' ? rules !== undefined : name in settings;
