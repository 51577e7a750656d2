/** The measures of an experiment. Smaller values are better unless a measure says otherwise. */

export interface MeasureDefinition {
  unit: string;
  meaning: string;
  better?: 'more';
}

export const EXPERIMENT_MEASURES: Readonly<Record<string, MeasureDefinition>> = {
  failoverMs: { unit: 'ms', meaning: 'from the moment a leader is lost to the next one, each time' },
  leaderlessMs: { unit: 'ms', meaning: 'time of a run in which nobody led a majority' },
  failovers: { unit: '', meaning: 'times that the leader was lost' },
  elections: { unit: '', meaning: 'terms that were begun' },
  unansweredMs: { unit: 'ms', meaning: 'time in which clients wrote and no write was acknowledged, each time' },
  writeMs: { unit: 'ms', meaning: 'from a write to its acknowledgement, each' },
  readMs: { unit: 'ms', meaning: 'from a read to its answer, each' },
  writes: { unit: '', meaning: 'writes acknowledged', better: 'more' },
  reads: { unit: '', meaning: 'reads answered', better: 'more' },
  staleReads: { unit: '', meaning: 'reads answered with less than was acknowledged before they began' },
  refusedReads: { unit: '', meaning: 'reads that no member answered in 10 s' },
  refusedWrites: { unit: '', meaning: 'writes that no member took in 10 s' },
  unknownWrites: { unit: '', meaning: 'writes whose client does not know what became of them' },
  messages: { unit: '', meaning: 'consensus messages that members sent' },
  messagesPerWrite: { unit: '', meaning: 'consensus messages for each write' },
  bytesPerWrite: { unit: 'B', meaning: 'bytes of them, estimated from what they hold' },
  missedFaults: { unit: '', meaning: 'faults that found no victim, since nobody led' },
  idleFaults: {
    unit: '',
    meaning: 'faults that changed nothing: their victim was down, or did nothing that they concern',
  },
  replacedMs: { unit: 'ms', meaning: 'from the moment at which Pods are missing until all run again, each time' },
  lostPods: { unit: '', meaning: 'Pods that were missing, all times together' },
  mostLostPods: { unit: '', meaning: 'the most Pods that were missing at one time' },
  missingPodSeconds: { unit: 's', meaning: 'how long Pods were missing, summed over them' },
  rolloutMs: { unit: 'ms', meaning: 'from a change of the template until all Pods are new and available, each time' },
  unfinishedRollouts: { unit: '', meaning: 'rollouts that had not finished at the end' },
  refusedCreates: { unit: '', meaning: 'creates of controllers that the API refused, as a quota does' },
  freeNodes: {
    unit: '',
    meaning: 'nodes that run and have no Pod, on average over the time: they could be switched off',
    better: 'more',
  },
  gpuAllocated: { unit: '%', meaning: 'GPUs that Pods have, of all', better: 'more' },
  gpuFragments: { unit: '%', meaning: 'GPUs that are free, and that a Pod of the workload could not use, of all' },
  cpuAllocated: { unit: '%', meaning: 'cores that Pods have, of all', better: 'more' },
  memoryAllocated: { unit: '%', meaning: 'memory that Pods have, of all', better: 'more' },
  waitS: { unit: 's', meaning: 'from the arrival of a Pod until it has a node, each' },
  unplacedPods: { unit: '', meaning: 'Pods that found no node until the end' },
  busy: {
    unit: '%',
    meaning: 'processor time of the machine that was in use, by all its processes; of real processes',
  },
  doubledPods: { unit: '', meaning: 'the most Pods that ran beyond those asked for, on nodes that were cut off' },
};
