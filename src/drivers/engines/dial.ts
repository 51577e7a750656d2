/** Opens the TCP connections into Pods that the Runtime port provides. */
import { connect } from 'node:net';
import { Duplex } from 'node:stream';
import { connect as connectTls } from 'node:tls';
import { KontikiError } from '#src/base/errors.ts';
import type { DialedConnection, Runtime } from '#src/base/ports/runtime.ts';
import { writeWithBackpressure } from '../system/pipes.ts';
import { dialInsideNetns } from './dial-inside.ts';
import { connectionFromSocket, DIAL_TIMEOUT_MS } from './socket-connection.ts';

/** Formats a connect(2) error in the wording that Kubernetes clients know. */
function dialFailure(error: NodeJS.ErrnoException): string {
  const known: Record<string, string> = {
    ECONNREFUSED: 'connect: connection refused',
    EHOSTUNREACH: 'connect: no route to host',
    ENETUNREACH: 'connect: network is unreachable',
    ETIMEDOUT: 'connect: connection timed out',
  };
  return known[error.code ?? ''] ?? error.message;
}

/** Opens a TCP connection. @throws RUNTIME_DIAL. */
export function dialTcp(host: string, port: number): ReturnType<Runtime['dial']> {
  return new Promise((resolve, reject) => {
    const socket = connect({ host, port, timeout: DIAL_TIMEOUT_MS, allowHalfOpen: true });
    socket.once('timeout', () => socket.destroy(new Error('i/o timeout')));
    socket.once('error', (error) =>
      reject(new KontikiError('RUNTIME_DIAL', `dial tcp ${host}:${port}: ${dialFailure(error)}`, 'later', error)),
    );
    socket.once('connect', () => {
      socket.setTimeout(0);
      socket.removeAllListeners('timeout');
      resolve(connectionFromSocket(socket));
    });
  });
}

/**
 * Connects to a port of a sandbox. A Pod's server may listen only on loopback, which Kubernetes' port-forward tries
 * first.
 */
export function dialSandbox(
  target: { ip: string | undefined; netnsPath: string | undefined },
  port: number,
): ReturnType<Runtime['dial']> {
  const { ip, netnsPath } = target;
  if (netnsPath === undefined) return dialTcp(ip ?? '127.0.0.1', port);
  return dialInsideNetns(netnsPath, ['127.0.0.1', ...(ip === undefined ? [] : [ip])], port);
}

/** Starts a TLS session over a connection, without verifying the certificate. @throws RUNTIME_DIAL. */
export function wrapConnectionInTls(connection: DialedConnection): Promise<DialedConnection> {
  let readMore: (() => void) | undefined;
  const carrier = new Duplex({
    read: () => readMore?.(),
    write: (chunk: Buffer, _encoding, done) => void connection.write(chunk).then(() => done(), done),
    final: (done) => {
      connection.end();
      done();
    },
  });
  connection.output
    .pump(async (chunk) => {
      if (!carrier.push(chunk)) await new Promise<void>((resolve) => (readMore = resolve));
    })
    .then(
      () => carrier.push(null),
      (error: unknown) => carrier.destroy(error instanceof Error ? error : undefined),
    );
  const socket = connectTls({ socket: carrier, rejectUnauthorized: false });
  const cancel = (): void => {
    socket.destroy();
    connection.output.cancel();
    readMore?.();
  };
  return new Promise((resolve, reject) => {
    const fail = (why: string): void => {
      cancel();
      reject(new KontikiError('RUNTIME_DIAL', `tls: ${why}`, 'later'));
    };
    const timer = setTimeout(() => fail('handshake timeout'), DIAL_TIMEOUT_MS);
    socket.once('close', () => clearTimeout(timer));
    socket.once('error', (error) => fail(error.message));
    socket.once('close', () => fail('the connection was closed'));
    socket.once('secureConnect', () => {
      clearTimeout(timer);
      socket.removeAllListeners('error');
      socket.removeAllListeners('close');
      socket.on('error', cancel);
      resolve({
        output: {
          async pump(handle) {
            for await (const chunk of socket.iterator({ destroyOnReturn: false }))
              await handle(chunk as Buffer, 'stdout');
          },
          cancel,
        },
        write: (chunk) => writeWithBackpressure(socket, chunk),
        end: () => void socket.end(),
      });
    });
  });
}
