/** Starts a TCP listener, with KontikiErrors that explain why listening failed. */
import type { Http2SecureServer, ServerHttp2Session } from 'node:http2';
import type { Server } from 'node:net';
import { KontikiError } from '#src/base/errors.ts';
import type { HttpServeOptions } from '#src/base/ports/http.ts';

/**
 * Listens on an address, and resolves with the port.
 * @throws HTTP_ADDRESS_IN_USE, HTTP_ADDRESS_UNAVAILABLE, HTTP_PERMISSION.
 */
export function listenOn(server: Server, address: HttpServeOptions['listen'][number]): Promise<number> {
  return new Promise((resolve, reject) => {
    const failed = (error: NodeJS.ErrnoException): void => {
      const where = `${address.host}:${address.port}`;
      if (error.code === 'EADDRINUSE')
        reject(
          new KontikiError(
            'HTTP_ADDRESS_IN_USE',
            `${where} is in use by another process; stop it, or choose another port (--port)`,
            'never',
            error,
          ),
        );
      else if (error.code === 'EADDRNOTAVAIL')
        reject(
          new KontikiError('HTTP_ADDRESS_UNAVAILABLE', `${where}: this machine has no such address`, 'never', error),
        );
      else if (error.code === 'EACCES')
        reject(
          new KontikiError(
            'HTTP_PERMISSION',
            `${where} needs privileges; choose a port of 1024 or above (--port)`,
            'never',
            error,
          ),
        );
      else reject(error);
    };
    server.once('error', failed);
    server.listen(
      { host: address.host, port: address.port, reusePort: address.shared === true, exclusive: true },
      () => {
        server.off('error', failed);
        const bound = server.address();
        resolve(typeof bound === 'object' && bound ? bound.port : address.port);
      },
    );
  });
}

/** The listeners on ports that other processes listen on too, which a server can leave for a while. */
export class SharedListeners {
  readonly addresses = new Map<Server, HttpServeOptions['listen'][number]>();
  readonly #sessions = new Set<ServerHttp2Session>();

  constructor(server: Http2SecureServer) {
    server.on('session', (session) => {
      if (!this.addresses.values().some(({ port }) => port === session.socket.localPort)) return;
      this.#sessions.add(session);
      session.once('close', () => this.#sessions.delete(session));
    });
  }

  /** Closes the listeners, or opens them again. @throws those of `listenOn`. */
  async switch(isOn: boolean): Promise<void> {
    for (const [listener, address] of this.addresses) {
      if (isOn && !listener.listening) await listenOn(listener, address);
      if (!isOn && listener.listening) listener.close();
    }
    // A page cannot make its browser reconnect. After GOAWAY the open requests go on, and new ones find another process.
    if (!isOn) for (const session of this.#sessions) session.close();
  }
}
