/** The faults of the volume simulation that may overlap in any way, because none of them may lose flushed data. */
import type { VolumeProcessCluster } from './cluster.ts';
import type { VolumeDiskCallKind } from './disk.ts';
import type { SimVolumeMachine } from './node.ts';
import type { VolumeProcessFault } from './setup.ts';

/** Begins a fault and returns a function that ends it. */
type Begin = (sim: VolumeProcessCluster, node: SimVolumeMachine) => (() => void) | undefined;

export function cutSimNodePower(sim: VolumeProcessCluster, node: SimVolumeMachine): () => void {
  sim.isCalm = false;
  node.losePower(sim.pick([1, 1, 0.5, 0.1]));
  return () => node.start();
}

const failing =
  (call: VolumeDiskCallKind): Begin =>
  (sim, { disk }) => {
    sim.mayLoseSnapshots = true;
    sim.hasHadDiskFault = true;
    disk.failing = { call, chance: sim.pick([1, 0.3, 0.05]) };
    return () => (disk.failing = undefined);
  };

const cutting =
  (what: keyof VolumeProcessCluster['cutOff']): Begin =>
  (sim, { name }) => {
    sim.cutOff[what].add(name);
    return () => sim.cutOff[what].delete(name);
  };

export const VOLUME_PROCESS_FAULT_HANDLERS: Record<VolumeProcessFault, Begin> = {
  kill: (_sim, node) => {
    node.killProcess();
    return undefined;
  },
  power: cutSimNodePower,
  'power-all'(sim) {
    const ends = sim.nodes.map((node) => cutSimNodePower(sim, node));
    return () => ends.forEach((end) => end());
  },
  'restart-node'(_sim, node) {
    node.stop();
    return () => node.start();
  },
  'shut-down'(sim, node) {
    const { process } = node;
    if (node.running === undefined) return undefined;
    node.shutDown();
    // `kontiki down` waits for the process, and kills it after a timeout.
    const killer = sim.world.after(20_000, () => process?.life.end());
    return () => {
      if (process?.life.isOver === false) process.life.onEnd.add(() => void sim.world.after(1, () => node.start()));
      else {
        killer.cancel();
        node.start();
      }
    };
  },
  pause(_sim, { process }) {
    process?.life.clock.pause();
    return () => process?.life.clock.resume();
  },
  'full-disk'(sim, { disk }) {
    sim.mayLoseSnapshots = true;
    sim.hasHadDiskFault = true;
    disk.isFull = true;
    return () => (disk.isFull = false);
  },
  'failing-write': failing('write'),
  'failing-sync': failing('sync'),
  'failing-read': failing('read'),
  'failing-names': failing('names'),
  'slow-disk'(sim, { disk }) {
    disk.slowMs = sim.pick([20, 300, 4000]);
    return () => (disk.slowMs = 0);
  },
  'hung-disk': (_sim, { disk }) => disk.hang(),
  'lost-links'(sim, { name }) {
    for (const link of sim.network.linksOf(name)) link.close();
    return undefined;
  },
  'no-links': cutting('links'),
  'no-cluster': cutting('cluster'),
  isolated: cutting('all'),
  'no-incoming': cutting('incoming'),
  'no-outgoing': cutting('outgoing'),
  'long-away'(sim, node) {
    const end = cutSimNodePower(sim, node);
    sim.longAway.add(node.name);
    return () => {
      sim.longAway.delete(node.name);
      end();
    };
  },
  'lost-answers'(sim) {
    sim.lostAnswerChance = 0.5;
    return () => (sim.lostAnswerChance = 0);
  },
};
