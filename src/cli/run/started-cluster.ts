/** The interface shared by both kinds of throw-away cluster: in-memory and with real nodes. */
import { pause } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { StageApiClient, StageClock } from '#src/lab/controllers/stage.ts';
import { ApiConnection } from '../lab/real-controller/api-connection.ts';

export interface StartedCluster {
  /** The port of the API server on 127.0.0.1. */
  port: number;
  admin: { authorityPem: string; certificatePem: string; privateKeyPem: string };
  api: StageApiClient & { time: StageClock };
}

export function connectToTestCluster(port: number, admin: StartedCluster['admin'], clock: Clock): StartedCluster {
  const connection = new ApiConnection(port, admin);
  const api: StartedCluster['api'] = {
    send: (...request) => connection.send(...request),
    time: { nowMs: () => clock.wallMs(), sleep: (ms) => pause(clock, ms) },
  };
  return { port, admin, api };
}
