/** The flags, modes and paths with which a shared volume's file server calls libc. */

export const AT_SYMLINK_NOFOLLOW = 0x100;
export const AT_EMPTY_PATH = 0x1000;
export const AT_REMOVEDIR = 0x200;
export const STATX_ALL = 0xfff;
export const S_IFMT = 0o170000;
export const S_IFREG = 0o100000;
export const S_IFDIR = 0o40000;
export const S_ISUID = 0o4000;
export const S_ISGID = 0o2000;
export const S_IXGRP = 0o10;
/** The empty path, for AT_EMPTY_PATH. */
export const EMPTY_C_PATH = Buffer.from('\0');

export const procFdPathOf = (descriptor: number): Buffer => Buffer.from(`/proc/self/fd/${descriptor}\0`);
