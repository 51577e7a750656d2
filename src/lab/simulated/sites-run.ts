/**
 * Runs an experiment with a federation: it spreads a Deployment over several sites, fails sites, and measures how long
 * replicas are missing. The simulator's federation invariants are checked here too.
 * Read next: src/sim/sites/sites.ts (the clusters), nodes-run.ts (the same for one cluster).
 */
import type { KubeObject } from '#src/api/object.ts';
import { generateTimedFaults, type TimedFault, timedFaultsAsText } from '#src/lab/measurement/chance.ts';
import { type ExperimentRun, type ExperimentRunOutcome, joinRunMeasures } from '#src/lab/measurement/experiment.ts';
import { drain } from '#src/lab/measurement/phases.ts';
import { measureFaults } from '#src/lab/measurement/fault-measures.ts';
import { FaultInjector } from '#src/sim/fault-injector.ts';
import type { SimNode } from '#src/sim/node.ts';
import { FederationInvariantChecks } from '#src/sim/sites/rules.ts';
import { SimFederationUsers } from '#src/sim/sites/users.ts';
import { type SimSite, SimSites } from '#src/sim/sites/sites.ts';
import { createEventTraceHash } from '#src/sim/state-checks.ts';
import { endingOfFullNodeRun } from './nodes-run.ts';
import { PODS_DO_NOT_RUN } from '#src/lab/story/pods-story.ts';
import { type PodMeterNodes, RunningPodMeter } from './running-pods.ts';
import { createSiteFaultTarget } from './site-target.ts';

const SETTLED_MS = 60_000;
const DYNAMIC = { weightPreference: { dynamicWeight: 'AvailableReplicas' } };

interface SitesHost {
  federationKinds: readonly KubeObject[];
  settle: () => Promise<void>;
}

export async function runFederationExperiment(run: ExperimentRun, host: SitesHost): Promise<ExperimentRunOutcome> {
  const { world, variant, seed } = run;
  const { replicaDivisionPreference = 'Weighted', clusterGraceMs } = variant.settings;
  const { delayMs: minMs, jitterMs, loss } = world.network;
  const sites = new SimSites({
    seed,
    sites: world.sites ?? [],
    ...host,
    // A lost packet is retransmitted after a while, so on a connection loss appears only as delay.
    quality: { minMs, jitterMs, slowChance: loss, slowMs: 200 },
    times: typeof clusterGraceMs === 'number' ? { clusterGraceMs } : {},
  });
  const replicaScheduling = {
    replicaSchedulingType: 'Divided',
    replicaDivisionPreference,
    ...(replicaDivisionPreference === 'Weighted' ? DYNAMIC : {}),
  };
  const shop = new SimFederationUsers({
    sites,
    home: sites.all[0]!,
    placement: { replicaScheduling },
    cpuMillis: world.pods.cpu,
    replicas: { web: world.pods.replicas, db: 0 },
  });
  const rules = new FederationInvariantChecks({ sites, shop });
  const isolated = new Set<SimSite>();
  const faults = new FaultInjector<TimedFault>(createSiteFaultTarget(sites));
  const noteLostSites = (): void => {
    isolated.clear();
    for (const site of sites.all) {
      if (faults.isUnder(site.name, 'isolate')) isolated.add(site);
      if (isolated.has(site) || faults.isUnder(site.name, 'power')) sites.lost.add(site);
      else rules.returned(site);
    }
  };
  faults.onEnd = noteLostSites;
  faults.onBegin = () => {
    rules.disturbed();
    noteLostSites();
  };
  const pods = new RunningPodMeter(hostsIn(sites, isolated), world.pods.replicas);
  let beganMs = 0;
  await sites.play(async () => {
    await sites.form();
    rules.begin();
    void shop.found();
    await sites.demand(PODS_DO_NOT_RUN, SETTLED_MS, () => rules.unsettled().length === 0);
    rules.founded();
    await sites.pass(world.warmupMs);
    beganMs = sites.world.nowMs();
    pods.begin();
    faults.start(generateTimedFaults(world, seed));
    await sites.pass(world.durationMs);
    pods.end();
    const clock = { nowMs: () => sites.world.nowMs(), pass: sites.pass.bind(sites), isBroken: () => false };
    await drain(run, clock, { isSettled: () => pods.isSettled() });
  });
  const { gaps, ...missing } = pods.measures();
  const [ending, why] = endingOfFullNodeRun(sites.violations, { hasBegun: beganMs > 0 });
  const trace = createEventTraceHash();
  trace.text(timedFaultsAsText(world, seed));
  const { values, actedFaults } = measureFaults(faults, { beganMs, durationMs: world.durationMs });
  return {
    variant: variant.name,
    seed,
    ending,
    why,
    ...joinRunMeasures(missing, { values: { idleFaults: values.idleFaults } }),
    actedFaults,
    checks: sites.applied,
    models: [...new Set(sites.all.flatMap(({ cluster }) => [...cluster.models]))],
    gaps,
    virtualMs: Math.round(sites.world.nowMs()),
    worldHash: trace.digest(),
    traceHash: sites.trace.digest(),
  };
}

const hostsIn = (sites: SimSites, isolated: ReadonlySet<SimSite>): PodMeterNodes => {
  const siteOf = new Map(sites.all.flatMap((site) => site.cluster.nodes.map((node) => [node, site] as const)));
  return {
    world: sites.world,
    nodes: [...siteOf.keys()],
    checks: { push: (check) => sites.watch(check) },
    isCutOff: (node: SimNode) => isolated.has(siteOf.get(node)!),
  };
};
