/** What simulated runs need from the process that plays them: the user's modules and files, and the event loop. */
import type { KubeObject } from '#src/api/object.ts';
import type { RaftRules } from '#src/consensus/raft/raft.ts';
import type { ConsensusSimCase, ConsensusSimResult } from '#src/sim/consensus/run.ts';
import type { ConsensusCoreChoice, CoreMaker } from '#src/sim/cores/core.ts';
import type { ConsensusCoreTiming } from '#src/sim/cores/kontiki.ts';
import type { SimHost } from '#src/sim/engine.ts';
import type { ModuleCalls } from '#src/sim/module-calls.ts';

export interface SimulatedRunPorts {
  loadRaftRules(path: string | undefined): Promise<Partial<RaftRules> | undefined>;
  loadFreshModuleExport(path: string | undefined): Promise<unknown>;
  loadConsensusCore(
    choice: ConsensusCoreChoice | undefined,
    options: { pace: ConsensusCoreTiming; rules: Partial<RaftRules> | undefined },
  ): Promise<CoreMaker | undefined>;
  readManifests(): Promise<readonly KubeObject[]>;
  readFederationCrds(): Promise<readonly KubeObject[]>;
  readText(path: string): Promise<string>;
  createSimHost(): SimHost & { close(): void };
  runAsyncSimulation<T>(play: (settle: () => Promise<void>) => Promise<T>): Promise<T>;
  runConsensusCase(run: ConsensusSimCase, counts?: { ruleCalls: ModuleCalls }): Promise<ConsensusSimResult>;
  /** `why` is empty if it has found none. */
  searchForStaleRead(rules: Partial<RaftRules>, seed: number): Promise<{ states: number; why: string[] }>;
  /** Real time, which bounds the shrinking. */
  nowMs(): number;
}
