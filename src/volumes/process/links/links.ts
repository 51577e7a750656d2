/**
 * Links between the volume processes of nodes, using mutual TLS with the nodes' certificates. The node that writes a
 * volume connects to the nodes of its copies, and receives their responses over the same connection.
 *
 * Each volume has its own connections, so that TCP shares the bandwidth between volumes, and one volume's commits do not
 * queue behind another's bulk writes. The file requests of all shared volumes use one more connection.
 */
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import type { Clock, Timer } from '#src/base/ports/clock.ts';
import type {
  VolumeConnection,
  VolumeContentHandler,
  VolumeNetwork,
  VolumePeerIdentity,
  VolumeServerHandle,
  VolumeTlsCredentials,
} from '#src/base/ports/volume-network.ts';
import type { VolumeExtent } from '#src/base/ports/volume-process.ts';
import type { MessageFromVolumeCopy, MessageToVolumeCopy } from '#src/volumes/replication/messages.ts';
import { NewestFileLinks } from '#src/volumes/shared/newest-links.ts';
import { BATCH_BYTES_MAX, BatchTimer } from './batch-timer.ts';
import { releaseBuffer } from '../buffer-pool.ts';
import {
  createFrameSplitter,
  decodeMessageFromVolumeCopy,
  decodeMessageToVolumeCopy,
  encodeMessageFromVolumeCopy,
  encodeMessageToVolumeCopy,
  isSharedFilesMessage,
  SHARED_FILES_MESSAGE_TYPE,
} from './link-frames.ts';

const RETRY_MS = 500;
const UNANSWERED_MAX = 1024;
/** Stands in place of a volume for the link that carries the file requests of shared volumes. */
export const FILES_LINK = '';

export interface VolumeLinkEvents {
  /** Called with a writer's message for a volume copy on this node. */
  received(
    from: string,
    volume: string,
    message: MessageToVolumeCopy,
    answer: (message: MessageFromVolumeCopy) => void,
    isAgent: boolean,
  ): void;
  /** Called with a response from a volume copy on another node. */
  answered(node: string, volume: string, message: MessageFromVolumeCopy): void;
  /** Called when the outgoing link of a volume, or the FILES_LINK, has opened. */
  opened(node: string, volume: string): void;
  /**
   * Returns the handler for content requests from another process (../content.ts). `agent` is the requesting node, if it
   * is an agent.
   */
  contentHandlerFor(agent: string | undefined): VolumeContentHandler;
  /** Called when the outgoing FILES_LINK has closed. */
  lost(node: string): void;
  /** Called when an incoming link has closed. `hadFiles` is true if it has carried file requests. */
  left(node: string, hadFiles: boolean): void;
  /**
   * Called with a request for a shared volume's file server on this node. `filesAnswered` receives the responses of
   * remote file servers.
   */
  asked(from: string, volume: string, data: Buffer, answer: (data: Uint8Array) => void, isAgent: boolean): void;
  filesAnswered(node: string, volume: string, data: Buffer): void;
  log(message: string): void;
}

/**
 * The version of the message format. A process with another version is ignored: its copies fall behind until both run the
 * same release, and are then resynced. Version 1, from the first release with replicated volumes, names no protocol.
 */
export const VOLUME_LINK_PROTOCOL = 'kontiki-volumes-2';

export interface VolumeLinkTarget {
  node: string;
  volume: string;
}

const keyOf = (node: string, volume: string): string => `${node} ${volume}`;

interface Outgoing extends VolumeLinkTarget {
  socket: VolumeConnection;
  isOpen: boolean;
  /** True if the other process runs a release that expects one link from each node. */
  expectsOneLink: boolean;
  send: Sender;
}

export class VolumeLinks {
  readonly #clock: Clock;
  readonly #network: VolumeNetwork;
  readonly #events: VolumeLinkEvents;
  #certificates: VolumeTlsCredentials | undefined;
  #server: VolumeServerHandle | undefined;
  readonly #outgoing = new Map<string, Outgoing>();
  readonly #fileLinks = new NewestFileLinks();
  #addresses: Readonly<Record<string, string>> = {};
  #wanted: ReadonlyMap<string, VolumeLinkTarget> = new Map();
  #retry: Timer | undefined;
  #isClosed = false;
  /** The nodes with a different message version that have already been logged. */
  readonly #others = new Set<string>();

  constructor({ clock, network }: { clock: Clock; network: VolumeNetwork }, events: VolumeLinkEvents) {
    this.#clock = clock;
    this.#network = network;
    this.#events = events;
  }

  /** Starts listening, and returns the port on which other nodes reach this one. */
  async listen(certificates: VolumeTlsCredentials, port: number): Promise<number> {
    this.#certificates = certificates;
    if (this.#server === undefined)
      this.#server = await this.#network.listen(certificates, port, {
        linked: (caller, socket, isCompatible) => this.#accept(caller, socket, isCompatible),
        contentHandlerFor: ({ node, isAgent }) => this.#events.contentHandlerFor(isAgent ? node : undefined),
      });
    else this.#server.renew(certificates);
    this.#connectAll();
    return this.#server.port;
  }

  /** Sets the `HOST:PORT` of each node. */
  set addresses(addresses: Readonly<Record<string, string>>) {
    for (const { node, socket } of this.#outgoing.values())
      if (addresses[node] !== this.#addresses[node] && addresses[node] !== undefined) socket.close();
    this.#addresses = addresses;
    this.#connectAll();
  }

  /** Sets the links that are kept open. */
  set wanted(targets: readonly VolumeLinkTarget[]) {
    this.#wanted = new Map(targets.map((target) => [keyOf(target.node, target.volume), target]));
    for (const [key, { socket }] of this.#outgoing) if (!this.#wanted.has(key)) socket.close();
    this.#connectAll();
  }

  /** Whether other processes are connected, which may be writing to copies on this node. */
  get hasGuests(): boolean {
    return (this.#server?.connections ?? 0) > 0;
  }

  isOpen(node: string, volume: string): boolean {
    return this.#outgoing.get(keyOf(node, volume))?.isOpen === true;
  }

  /** Sends a message to a copy. It is dropped if the node has no open link, and `opened` later signals the new link. */
  send(node: string, volume: string, message: MessageToVolumeCopy): void {
    const link = this.#outgoing.get(keyOf(node, volume));
    if (link?.isOpen === true)
      link.send(encodeMessageToVolumeCopy(volume, message), message.type === 'write' && message.mayWait === true);
  }

  /** Sends one content request to another node. @throws VOLUME_LINK, and those of the other process. */
  askContent(node: string, asked: object): AsyncGenerator<VolumeExtent, unknown, void> {
    const address = this.#addresses[node];
    if (address === undefined || this.#certificates === undefined)
      throw new KontikiError('VOLUME_LINK', `the address of the volume process of ${node} is not known`, 'later');
    return this.#network.askContent({ node, address, certificates: this.#certificates }, asked);
  }

  /** Sends a request to the file server of a shared volume. */
  ask(node: string, volume: string, data: Uint8Array): void {
    const link = this.#outgoing.get(keyOf(node, FILES_LINK));
    if (link?.isOpen === true)
      link.send(encodeMessageToVolumeCopy(volume, { type: SHARED_FILES_MESSAGE_TYPE, data }), false);
  }

  close(): void {
    this.#isClosed = true;
    this.#retry?.cancel();
    this.#server?.close();
    for (const { socket } of this.#outgoing.values()) socket.close();
  }

  #accept({ node: from, isAgent }: VolumePeerIdentity, socket: VolumeConnection, isCompatible: boolean): void {
    if (!isCompatible) {
      this.#notifyOther(from);
      socket.close();
      return;
    }
    const written = new WriteBuffers();
    let hadFiles = false;
    const leave = (): void => {
      this.#events.left(from, hadFiles);
      hadFiles = false;
    };
    socket.onClose(leave);
    const isNewest = this.#fileLinks.add(from, () => {
      // The socket reports its end later, when that would be taken for the end of the newer link.
      if (hadFiles) leave();
      socket.close();
    });
    const send = createSender(socket, this.#clock);
    this.#read(socket, from, (frame) => {
      const { volume, message } = decodeMessageToVolumeCopy(frame);
      if (isSharedFilesMessage(message)) {
        if (!isNewest()) return;
        hadFiles = true;
        this.#events.asked(
          from,
          volume,
          message.data,
          (data) => send(encodeMessageFromVolumeCopy(volume, { type: SHARED_FILES_MESSAGE_TYPE, data }), false),
          isAgent,
        );
        return;
      }
      written.note(volume, message);
      const answer = (response: MessageFromVolumeCopy): void => {
        written.answered(volume, response);
        send(encodeMessageFromVolumeCopy(volume, response), response.type === 'done' && response.mayWait === true);
      };
      this.#events.received(from, volume, message, answer, isAgent);
    });
  }

  #read(socket: VolumeConnection, node: string, take: (frame: Buffer) => void): void {
    const split = createFrameSplitter(take);
    socket.onData((chunk) => {
      try {
        return split(chunk);
      } catch (error) {
        this.#events.log(`closing the volume replication connection to ${node}: ${errorMessageOf(error)}`);
        socket.close();
        return undefined;
      }
    });
  }

  #notifyOther(node: string): void {
    if (this.#others.has(node)) return;
    this.#others.add(node);
    this.#events.log(`${node} runs a different release; volume replication to it is paused until the releases match`);
  }

  #connectAll(): void {
    this.#retry?.cancel();
    this.#retry = undefined;
    if (this.#isClosed || this.#certificates === undefined) return;
    // A node without an open link gets one attempt at a time, however many volumes wait for it.
    const links = [...this.#outgoing.values()];
    const reachable = new Set(links.flatMap(({ node, isOpen }) => (isOpen ? [node] : [])));
    const tried = new Set(links.map(({ node }) => node));
    for (const [key, target] of this.#wanted) {
      const { node } = target;
      const address = this.#addresses[node];
      if (address === undefined || this.#outgoing.has(key) || (tried.has(node) && !reachable.has(node))) continue;
      tried.add(node);
      this.#connect(target, address, this.#certificates);
    }
  }

  #connect({ node, volume: linked }: VolumeLinkTarget, address: string, certificates: VolumeTlsCredentials): void {
    const socket = this.#network.connect({ node, address, certificates }, (isCompatible) => {
      if (!isCompatible) {
        this.#notifyOther(node);
        socket.close();
        return;
      }
      this.#others.delete(node);
      link.isOpen = true;
      this.#events.opened(node, linked);
      this.#connectAll();
    });
    const send = createSender(socket, this.#clock);
    const link: Outgoing = { node, volume: linked, socket, isOpen: false, expectsOneLink: false, send };
    this.#outgoing.set(keyOf(node, linked), link);
    socket.onClose(() => {
      const wasOpen = link.isOpen;
      link.isOpen = false;
      this.#outgoing.delete(keyOf(node, linked));
      if (wasOpen && linked === FILES_LINK) this.#events.lost(node);
      // That release takes the end of any link for the end of the file requests, so they must start over.
      if (link.expectsOneLink) this.#outgoing.get(keyOf(node, FILES_LINK))?.socket.close();
      if (!this.#isClosed) this.#retry ??= this.#clock.after(RETRY_MS, () => this.#connectAll());
    });
    this.#read(socket, node, (frame) => {
      const { volume, message } = decodeMessageFromVolumeCopy(frame);
      if (message.type === 'welcome') link.expectsOneLink = message.hasBlockChecksums !== true;
      if (isSharedFilesMessage(message)) this.#events.filesAnswered(node, volume, message.data);
      else this.#events.answered(node, volume, message);
    });
  }
}

/** Returns the buffers of the writes that have arrived on one link to the pool, once the copy has answered them. */
class WriteBuffers {
  readonly #unanswered = new Map<number, { volume: string; session: number; data: Uint8Array }>();

  note(volume: string, message: MessageToVolumeCopy): void {
    // Some writes get no response, such as those of an earlier session. Their buffers are left to the garbage collector.
    if (message.type === 'hello' || this.#unanswered.size >= UNANSWERED_MAX) this.#unanswered.clear();
    if (message.type === 'write' && message.data !== undefined)
      this.#unanswered.set(message.id, { volume, session: message.session, data: message.data });
  }

  answered(volume: string, response: MessageFromVolumeCopy): void {
    if (response.type !== 'done') return;
    const write = this.#unanswered.get(response.id);
    if (write?.volume !== volume || write.session !== response.session) return;
    this.#unanswered.delete(response.id);
    releaseBuffer(write.data);
  }
}

type Sender = (parts: Uint8Array[], mayWait: boolean) => void;

/** Sockets that read into their own buffer (`onread`) make small messages no faster. */
function createSender(socket: VolumeConnection, clock: Clock): Sender {
  const waiting = Buffer.allocUnsafeSlow(BATCH_BYTES_MAX);
  let length = 0;
  const timer = new BatchTimer(clock, () => socket.write([takeWaiting()]));
  const takeWaiting = (): Buffer => {
    // The bytes are copied, because the socket may read them later.
    const bytes = Buffer.from(waiting.subarray(0, length));
    length = 0;
    timer.cancel();
    return bytes;
  };
  return (parts, mayWait) => {
    if (socket.isClosed) return;
    const bytes = parts.reduce((sum, part) => sum + part.length, 0);
    if (length + bytes > BATCH_BYTES_MAX || (!mayWait && length === 0)) {
      socket.write(length === 0 ? parts : [takeWaiting(), ...parts]);
      return;
    }
    for (const part of parts) {
      waiting.set(part, length);
      length += part.length;
    }
    if (mayWait) timer.postpone();
    else socket.write([takeWaiting()]);
  };
}
