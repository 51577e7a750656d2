/** Asks the kernel about nftables over netlink, since starting `nft` every second would cost more than all else that an idle node does. */
import { loadFfi } from '../system/ffi.ts';

const AF_NETLINK = 16;
const SOCK_RAW_NONBLOCK_CLOEXEC = 3 | 0o4000 | 0o2_000_000;
const NETLINK_NETFILTER = 12;
const NLM_F = { REQUEST: 1, DUMP: 0x300 };
const NLMSG = { ERROR: 2, DONE: 3 };
/** The sizes of struct nlmsghdr and nfgenmsg together, and of struct nlattr. */
const HEAD_BYTES = 20;
const ATTRIBUTE_HEAD_BYTES = 4;
/** The kernel sends a dump in parts of up to this size. */
const REPLY_BYTES_MAX = 32 * 1024;
const DUMP_PARTS_MAX = 64;

/** See linux/netfilter/nf_tables.h. A message's type has the subsystem in its upper byte. */
export const NFT_MSG = {
  NEWTABLE: 0x0a00,
  GETTABLE: 0x0a01,
  GETCHAIN: 0x0a04,
  GETRULE: 0x0a07,
  NEWGEN: 0x0a0f,
  GETGEN: 0x0a10,
};

export interface NftNetlink {
  /** The reply is valid until the next call. */
  ask(request: Buffer): Buffer;
  /**
   * Passes each message of a dump of all families to `visit`. Returns false if the dump has failed or is too long. Its rest
   * is then still queued, so close the socket.
   */
  dump(type: number, visit: (message: Buffer) => void): boolean;
  close(): void;
}

const aligned = (bytes: number): number => Math.ceil(bytes / 4) * 4;

export function nftRequest(type: number, { bytes = HEAD_BYTES, flags = NLM_F.REQUEST } = {}): Buffer {
  const request = Buffer.alloc(bytes);
  request.writeUInt32LE(bytes, 0);
  request.writeUInt16LE(type, 4);
  request.writeUInt16LE(flags, 6);
  return request;
}

/** Builds a request with one attribute, whose value is a name. */
export function nftRequestByName(type: number, about: { family: number; attribute: number; name: string }): Buffer {
  const attributeBytes = ATTRIBUTE_HEAD_BYTES + about.name.length + 1;
  const request = nftRequest(type, { bytes: HEAD_BYTES + aligned(attributeBytes) });
  request.writeUInt8(about.family, 16);
  request.writeUInt16LE(attributeBytes, HEAD_BYTES);
  request.writeUInt16LE(about.attribute, HEAD_BYTES + 2);
  request.write(about.name, HEAD_BYTES + ATTRIBUTE_HEAD_BYTES, 'latin1');
  return request;
}

export const hasNftType = (reply: Buffer, type: number): boolean =>
  reply.length >= HEAD_BYTES && reply.readUInt16LE(4) === type;

export function nftAttributeOf(message: Buffer, type: number): Buffer | undefined {
  for (let at = HEAD_BYTES; at < message.length; at += aligned(Math.max(1, message.readUInt16LE(at))))
    if (message.readUInt16LE(at + 2) === type)
      return message.subarray(at + ATTRIBUTE_HEAD_BYTES, at + message.readUInt16LE(at));
  return undefined;
}

let libc: ReturnType<ReturnType<typeof loadFfi>['dlopen']>['functions'] | undefined;

/** Returns undefined if this Node build has no FFI, or the kernel no nftables. */
export function openNftNetlink(): NftNetlink | undefined {
  const transfer = { arguments: ['i32', 'pointer', 'u64', 'i32'], return: 'i64' };
  try {
    libc ??= loadFfi().dlopen(null, {
      socket: { arguments: ['i32', 'i32', 'i32'], return: 'i32' },
      send: transfer,
      recv: transfer,
      close: { arguments: ['i32'], return: 'i32' },
    }).functions;
  } catch {
    return undefined;
  }
  const functions = libc;
  let socket = Number(functions['socket']!(AF_NETLINK, SOCK_RAW_NONBLOCK_CLOEXEC, NETLINK_NETFILTER));
  if (socket < 0) return undefined;
  const reply = Buffer.alloc(REPLY_BYTES_MAX);
  const receive = (): Buffer =>
    reply.subarray(0, Math.max(0, Number(functions['recv']!(socket, reply, BigInt(reply.length), 0))));

  // The kernel has queued its reply when `send` returns, and the next part of a dump when `recv` does. It takes no lock for either.
  function ask(request: Buffer): Buffer {
    functions['send']!(socket, request, BigInt(request.length), 0);
    return receive();
  }

  return {
    ask,
    dump(type, visit) {
      let part = ask(nftRequest(type, { flags: NLM_F.REQUEST | NLM_F.DUMP }));
      for (let parts = 0; parts < DUMP_PARTS_MAX && part.length > 0; parts += 1, part = receive())
        for (let at = 0; at < part.length; at += aligned(Math.max(1, part.readUInt32LE(at)))) {
          const message = part.subarray(at, at + part.readUInt32LE(at));
          if (hasNftType(message, NLMSG.DONE)) return true;
          if (hasNftType(message, NLMSG.ERROR)) return false;
          visit(message);
        }
      return false;
    },
    close() {
      functions['close']!(socket);
      socket = -1;
    },
  };
}
