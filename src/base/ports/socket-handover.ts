/**
 * The port for passing listening sockets from a process to its successor without closing them. The two processes
 * connect through a socket path in the data directory.
 */

/**
 * The folder of the Ingress proxy in the data directory, and the socket in it through which a proxy hands its ports to
 * its successor.
 */
export const INGRESS_PROXY_FOLDER = 'ingress';
export const SOCKET_HANDOVER_FILE = 'handover.sock';

/** The name under which a listening socket is handed over. */
export const handoverSocketName = (host: string, port: number): string => `${host}:${port}`;

export interface SocketHandoverOffer {
  /** Returns false once the offer has been accepted or closed, or its socket file has been removed. */
  isOpen(): boolean;
  close(): void;
}

export interface SocketHandover<Listener> {
  /**
   * Waits for one successor to connect. `sockets` returns the listening sockets by name; names contain no spaces.
   * `taken` is called after the sockets have been sent, and must close them in this process before it returns.
   */
  offer(
    path: string,
    to: { sockets: () => ReadonlyMap<string, Listener>; taken: () => void },
  ): Promise<SocketHandoverOffer>;
  /**
   * Receives the descriptors of the predecessor process's listening sockets, by name; the map is empty if there is no
   * predecessor. The caller closes the descriptors that it does not use.
   */
  take(path: string): Promise<Map<string, number>>;
}
