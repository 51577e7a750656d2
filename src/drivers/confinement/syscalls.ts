/** The Linux system calls that confinement needs and Node lacks. Each acts on the calling thread. */
import { getSystemErrorMessage, getSystemErrorName } from 'node:util';
import { loadFfi } from '../system/ffi.ts';

const SIGNATURES = {
  unshare: ['i32'],
  mount: ['string', 'string', 'string', 'u64', 'string'],
  umount2: ['string', 'i32'],
  pivot_root: ['string', 'string'],
  chroot: ['string'],
  prctl: ['i32', 'u64', 'u64', 'u64', 'u64'],
  capset: ['pointer', 'pointer'],
  setgroups: ['u64', 'pointer'],
  setresgid: ['u32', 'u32', 'u32'],
  setresuid: ['u32', 'u32', 'u32'],
  getrlimit: ['i32', 'pointer'],
  setrlimit: ['i32', 'pointer'],
  fcntl: ['i32', 'i32', 'i32'],
  signal: ['i32', 'u64'],
  sigprocmask: ['i32', 'pointer', 'pointer'],
  /** For the calls that libc has no function for. */
  syscall: ['u64', 'u64', 'u64', 'u64', 'u64', 'u64'],
};

/** Calls a function of libc. @throws an Error with the `code` of errno, as Node's own functions do. */
export type Syscall = (name: keyof typeof SIGNATURES, ...args: (string | number | ArrayBuffer)[]) => number;

export function loadSyscalls(): Syscall {
  const ffi = loadFfi();
  const wanted = Object.entries(SIGNATURES).map(([name, types]) => [name, { arguments: types, return: 'i32' }]);
  const { functions } = ffi.dlopen(null, {
    ...Object.fromEntries(wanted),
    __errno_location: { arguments: [], return: 'pointer' },
  });
  const errno = BigInt(functions['__errno_location']!());
  return (name, ...args) => {
    const values = args.map((value, at) => {
      if (value instanceof ArrayBuffer) return ffi.getRawPointer(value);
      return typeof value === 'number' && SIGNATURES[name][at] !== 'i32' && SIGNATURES[name][at] !== 'u32'
        ? BigInt(value)
        : value;
    });
    const result = Number(functions[name]!(...values));
    if (result >= 0) return result;
    const number = -ffi.getInt32(errno, 0);
    const paths = args.filter((value) => typeof value === 'string' && value.startsWith('/')) as string[];
    const message = `${[name, ...paths].join(' ')}: ${getSystemErrorMessage(number)}`;
    throw Object.assign(new Error(message), { code: getSystemErrorName(number) });
  };
}

export const errnoOf = (error: unknown): string => (error as NodeJS.ErrnoException | undefined)?.code ?? '';

/** The flags of mount(2). */
export const MS = {
  RDONLY: 1,
  NOSUID: 2,
  NODEV: 4,
  NOEXEC: 8,
  REMOUNT: 32,
  BIND: 4096,
  REC: 0x4000,
  UNBINDABLE: 0x2_0000,
  PRIVATE: 0x4_0000,
};
export const MNT_DETACH = 2;

/** The flag O_PATH of open(2), which Node has no name for: a descriptor that only names a file. */
export const O_PATH = 0o10_000_000;

/** A path that leads to exactly the file behind a descriptor, whatever has happened to its name. */
export const descriptorPath = (descriptor: number): string => `/proc/self/fd/${descriptor}`;
