/** Sends probes as the kubelet does, with Kubernetes' own failure messages. */
import { connect } from 'node:net';
import { KontikiError } from '#src/base/errors.ts';
import type { Prober, ProbeResponse, ProbeTarget } from '#src/base/ports/prober.ts';
import { setPauseTolerantTimeout } from '../system/fair-wait.ts';
import { probeGrpc } from './grpc.ts';
import { probeHttp } from './http.ts';

export const createProber = (): Prober => ({ probe });

function probe(target: ProbeTarget, timeoutMs: number): Promise<ProbeResponse> {
  if (target.type === 'tcp') return probeTcp(target, timeoutMs);
  return target.type === 'grpc' ? probeGrpc(target, timeoutMs) : probeHttp(target, timeoutMs);
}

function probeTcp({ host, port, bytes }: ProbeTarget & { type: 'tcp' }, timeoutMs: number): Promise<ProbeResponse> {
  return new Promise((resolve, reject) => {
    const socket = connect({ host, port });
    const fail = (why: string, cause?: Error): void => {
      stopWaiting();
      socket.destroy();
      reject(new KontikiError('RUNTIME_PROBE', `dial tcp ${host}:${port}: ${why}`, 'later', cause));
    };
    const stopWaiting = setPauseTolerantTimeout(timeoutMs, () => fail('i/o timeout'));
    const succeed = (): void => {
      stopWaiting();
      socket.destroy();
      resolve({});
    };
    const onError = (error: NodeJS.ErrnoException): void =>
      fail(error.code === 'ECONNREFUSED' ? 'connect: connection refused' : error.message, error);
    socket.once('error', onError).once('connect', () => {
      if (bytes === undefined) succeed();
      else
        socket
          .off('error', onError)
          .on('error', succeed)
          .on('data', succeed)
          .on('end', succeed)
          .write(Buffer.alloc(bytes));
    });
  });
}
