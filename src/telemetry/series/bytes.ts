/** A growable byte buffer for writing numbers, and a cursor for reading them back. */

export class BlockByteWriter {
  #data = new Uint8Array(4096);
  length = 0;

  #room(count: number): void {
    if (this.length + count <= this.#data.length) return;
    const larger = new Uint8Array(Math.max(this.#data.length * 2, this.length + count));
    larger.set(this.#data.subarray(0, this.length));
    this.#data = larger;
  }

  octet(value: number): void {
    if (this.length === this.#data.length) this.#room(1);
    this.#data[this.length++] = value;
  }

  /** Writes an integer up to 2^53 as a varint: 7 bits per byte, least significant first. */
  varint(value: number): void {
    let rest = value;
    while (rest >= 128) {
      this.octet((rest % 128) + 128);
      rest = Math.floor(rest / 128);
    }
    this.octet(rest);
  }

  append(other: BlockByteWriter): void {
    this.#room(other.length);
    this.#data.set(other.#data.subarray(0, other.length), this.length);
    this.length += other.length;
  }

  /** Returns a copy of the bytes and empties the buffer for its next use. */
  take(): Uint8Array {
    const taken = this.#data.slice(0, this.length);
    this.length = 0;
    return taken;
  }
}

export class BlockByteCursor {
  readonly data: Uint8Array;
  at = 0;

  constructor(data: Uint8Array) {
    this.data = data;
  }

  varint(): number {
    const { data, at } = this;
    const first = data[at] ?? 128;
    if (first < 128) {
      this.at = at + 1;
      return first;
    }
    const second = data[at + 1] ?? 128;
    if (second < 128) {
      this.at = at + 2;
      return (first & 127) | (second << 7);
    }
    return this.#long();
  }

  #long(): number {
    let value = 0;
    let factor = 1;
    for (;;) {
      const octet = this.data[this.at++];
      if (octet === undefined) throw new DamagedSeriesBlockError('a block ends too early');
      value += (octet & 127) * factor;
      if (octet < 128) return value;
      factor *= 128;
    }
  }
}

/** Thrown when a stored block is malformed. */
export class DamagedSeriesBlockError extends Error {}
