/** Builds static Linux executables for x86-64 and arm64, so that neither a compiler nor a registry is needed. */

/** A CPU architecture, as images and engines name it. */
export type Architecture = 'amd64' | 'arm64';

/** The architecture of this machine; Kontiki is built for no others. */
export const ownArchitecture = (): Architecture => (process.arch === 'arm64' ? 'arm64' : 'amd64');

const ELF_MACHINES: Record<Architecture, number> = { amd64: 0x3e, arm64: 0xb7 };
const ADDRESS = 0x400000n;
const HEADERS = 120;

/**
 * Builds an ELF file with one readable and executable segment. The code is loaded at address 0x400078, which is also
 * the entry point.
 */
export function buildStaticElf(code: Buffer, architecture: Architecture = 'amd64'): Buffer {
  const elf = Buffer.alloc(HEADERS);
  const size = BigInt(HEADERS + code.length);
  elf.write('\x7fELF\x02\x01\x01', 0, 'latin1');
  elf.writeUInt16LE(2, 16); // The file type is ET_EXEC.
  elf.writeUInt16LE(ELF_MACHINES[architecture], 18);
  elf.writeUInt32LE(1, 20);
  elf.writeBigUInt64LE(ADDRESS + BigInt(HEADERS), 24); // The entry point.
  elf.writeBigUInt64LE(64n, 32); // The offset of the program headers.
  elf.writeUInt16LE(64, 52);
  elf.writeUInt16LE(56, 54);
  elf.writeUInt16LE(1, 56);
  elf.writeUInt32LE(1, 64); // The segment type is PT_LOAD.
  elf.writeUInt32LE(5, 68); // The segment is readable and executable.
  elf.writeBigUInt64LE(ADDRESS, 80);
  elf.writeBigUInt64LE(ADDRESS, 88);
  elf.writeBigUInt64LE(size, 96);
  elf.writeBigUInt64LE(size, 104);
  elf.writeBigUInt64LE(0x1000n, 112);
  return Buffer.concat([elf, code]);
}
