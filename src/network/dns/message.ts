/**
 * Takes questions out of packets and packets out of replies (RFC 1035, EDNS of RFC 6891). Messages that are no questions are
 * refused cheaply. Pure.
 */
import { type Answer, decode, encode, type Question } from 'dns-packet';

/** The codes in use here, by number (RFC 1035 §4.1.1). */
export const CODE = { NOERROR: 0, FORMERR: 1, SERVFAIL: 2, NXDOMAIN: 3, NOTIMP: 4, REFUSED: 5 } as const;

const HEADER_BYTES = 12;
const PLAIN_UDP_BYTES = 512;
/** The size of a packet that passes every usual network in one piece (DNS flag day 2020). */
export const UDP_BYTES_MAX = 1232;
const TCP_BYTES_MAX = 65_535;
/** A question may come with EDNS and a signature. */
const ADDITIONALS_MAX = 2;

const FLAG = { response: 0x8000, authoritative: 0x0400, truncated: 0x0200, desired: 0x0100, available: 0x0080 };

export interface Asked {
  id: number;
  question: Question;
  /** The question as it came: an answer repeats it to the letter. */
  questionBytes: Uint8Array;
  recursionDesired: boolean;
  /** Undefined: the client speaks no EDNS. */
  edns: { dnssec: boolean } | undefined;
  /** The most bytes of an answer. */
  bytesMax: number;
}

/** The answer to a packet that is no proper question: a code, or nothing at all. */
export type Junk = { refuse: number; id: number; questionBytes: Uint8Array } | undefined;

export function readQuestion(message: Uint8Array, way: 'udp' | 'tcp'): Asked | { junk: Junk } {
  const bytes = Buffer.from(message.buffer, message.byteOffset, message.length);
  // Answers to answers would go back and forth forever.
  if (bytes.length < HEADER_BYTES || (bytes.readUInt16BE(2) & FLAG.response) !== 0) return { junk: undefined };
  const id = bytes.readUInt16BE(0);
  const flags = bytes.readUInt16BE(2);
  const refuse = (code: number, questionBytes: Uint8Array = new Uint8Array()): { junk: Junk } => ({
    junk: { refuse: code, id, questionBytes },
  });
  if (((flags >> 11) & 15) !== 0) return refuse(CODE.NOTIMP);
  // Checked first: a packet may claim thousands of records, and be slow to parse.
  const [questions, answers, authorities, additionals] = [4, 6, 8, 10].map((at) => bytes.readUInt16BE(at));
  const isPlain = questions === 1 && answers === 0 && authorities === 0 && (additionals ?? 0) <= ADDITIONALS_MAX;
  const end = isPlain ? questionEnd(bytes) : undefined;
  if (end === undefined) return refuse(CODE.FORMERR);
  const questionBytes = Uint8Array.from(bytes.subarray(HEADER_BYTES, end));
  try {
    const packet = decode(bytes);
    const [question] = packet.questions ?? [];
    if (question === undefined) return refuse(CODE.FORMERR);
    if (question.class !== 'IN') return refuse(CODE.REFUSED, questionBytes);
    // Labels with dots or stray bytes in them would be other names when they are passed on.
    if (
      !encode({ questions: [question] })
        .subarray(HEADER_BYTES)
        .equals(questionBytes)
    )
      return refuse(CODE.REFUSED, questionBytes);
    const option = packet.additionals?.find(({ type }) => type === 'OPT');
    const edns = option?.type === 'OPT' ? option : undefined;
    const udpBytes = Math.min(UDP_BYTES_MAX, Math.max(PLAIN_UDP_BYTES, edns?.udpPayloadSize ?? 0));
    return {
      id,
      question: { name: question.name, type: question.type, class: 'IN' },
      questionBytes,
      recursionDesired: (flags & FLAG.desired) !== 0,
      edns: edns && { dnssec: edns.flag_do },
      bytesMax: way === 'tcp' ? TCP_BYTES_MAX : udpBytes,
    };
  } catch {
    return refuse(CODE.FORMERR); // Lengths that lead out of the packet, pointers in a circle.
  }
}

/** Undefined where the name does not end, or is shortened, which a first name cannot be. */
function questionEnd(bytes: Buffer): number | undefined {
  let at = HEADER_BYTES;
  for (let length = bytes[at]; length !== 0; length = bytes[at]) {
    if (length === undefined || length > 63) return undefined;
    at += length + 1;
  }
  const end = at + 5;
  return end <= bytes.length && end - HEADER_BYTES <= 259 ? end : undefined;
}

export interface Reply {
  code: number;
  answers: readonly Answer[];
  authorities: readonly Answer[];
  additionals: readonly Answer[];
  authoritative: boolean;
}

/** A code alone. */
export const nothing = (code: number): Reply => ({
  code,
  answers: [],
  authorities: [],
  additionals: [],
  authoritative: false,
});

function header(
  id: number,
  { flags, counts }: { flags: number; counts: readonly [number, number, number, number] },
): Buffer {
  const bytes = Buffer.alloc(HEADER_BYTES);
  [id, flags, ...counts].forEach((value, i) => bytes.writeUInt16BE(value, 2 * i));
  return bytes;
}

/** A record as it stands in a packet whose only question is `questionBytes`: the name asked for is named by its place. */
function recordBytes(record: Answer, owner: Uint8Array): Buffer {
  const bytes = encode({ type: 'response', answers: [record] }).subarray(HEADER_BYTES);
  const isSame = owner.length > 1 && bytes.subarray(0, owner.length).equals(owner);
  return isSame ? Buffer.concat([Uint8Array.of(0xc0, HEADER_BYTES), bytes.subarray(owner.length)]) : bytes;
}

/** Writes as many records as the client takes; it may ask for the others over TCP. */
export function writeReply(asked: Asked, reply: Reply): Buffer {
  const owner = Buffer.from(asked.questionBytes.subarray(0, -4));
  const spoken = owner.toString('latin1');
  // Records carry the name in the letters of the question, so that it can be named by its place.
  const lower = Buffer.from(spoken.toLowerCase(), 'latin1');
  const edns = asked.edns
    ? [
        encode({
          additionals: [
            {
              type: 'OPT',
              name: '.',
              udpPayloadSize: UDP_BYTES_MAX,
              extendedRcode: 0,
              ednsVersion: 0,
              flags: asked.edns.dnssec ? 0x8000 : 0,
              flag_do: asked.edns.dnssec,
              options: [],
            },
          ],
        }).subarray(HEADER_BYTES),
      ]
    : [];
  let room = asked.bytesMax - HEADER_BYTES - asked.questionBytes.length - (edns[0]?.length ?? 0);
  let isFull = false;
  const fit = (records: readonly Answer[]): Buffer[] => {
    const taken: Buffer[] = [];
    for (const record of isFull ? [] : records) {
      const bytes = recordBytes(record, lower);
      isFull = bytes.length > room;
      if (isFull) break;
      room -= bytes.length;
      taken.push(bytes);
    }
    return taken;
  };
  const answers = fit(reply.answers);
  const authorities = fit(reply.authorities);
  // Additional records are optional: the answer is complete without them.
  const isCut = isFull;
  const additionals = fit(reply.additionals);
  const flags =
    FLAG.response |
    FLAG.available |
    (reply.authoritative ? FLAG.authoritative : 0) |
    (isCut ? FLAG.truncated : 0) |
    (asked.recursionDesired ? FLAG.desired : 0) |
    (reply.code & 15);
  const counts = [1, answers.length, authorities.length, additionals.length + edns.length] as const;
  return Buffer.concat([
    header(asked.id, { flags, counts }),
    asked.questionBytes,
    ...answers,
    ...authorities,
    ...additionals,
    ...edns,
  ]);
}

export function writeRefusal({ refuse, id, questionBytes }: Exclude<Junk, undefined>): Buffer {
  const counts = [questionBytes.length > 0 ? 1 : 0, 0, 0, 0] as const;
  return Buffer.concat([header(id, { flags: FLAG.response | refuse, counts }), questionBytes]);
}
