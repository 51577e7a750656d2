/** The files of the process runtime. */
import { accessSync, constants, existsSync, mkdirSync, readdirSync, rmSync } from 'node:fs';
import { join, resolve } from 'node:path';
import type { ContainerSpec, ProcessConfinement, SandboxSpec } from '#src/base/ports/runtime.ts';

export interface SandboxRecordFile {
  id: string;
  spec: SandboxSpec;
  createdAtMs: number;
  /** The process that holds the network namespace; absent if the sandbox has no namespace. */
  holder?: { pid: number; started: string; bootId: string };
  stopped: boolean;
}

export interface ContainerRecordFile {
  id: string;
  sandboxId: string;
  spec: ContainerSpec;
  createdAtMs: number;
  /** True once the shim has been launched. */
  started: boolean;
  /** How the container was started. If absent, it has the host's files as the node has them. */
  confinement?: Exclude<ProcessConfinement, 'unconfined'> | undefined;
}

export interface ShimStateFile {
  pid: number;
  started: string;
  shimPid: number;
  shimStarted: string;
  bootId: string;
  startedAtMs: number;
}

export interface ShimExitFile {
  exitCode: number;
  signal?: number;
  finishedAtMs: number;
  reason?: string;
  message?: string;
}

export function listDirectorySorted(directory: string): string[] {
  return existsSync(directory) ? readdirSync(directory).toSorted() : [];
}

export interface ProcessRuntimeFiles {
  directory: string;
  sandboxes: string;
  containers: string;
  volumes: string;
  container: (id: string, file?: string) => string;
  sandbox: (id: string) => string;
  volume: (podUid: string, name?: string) => string;
  remove: (path: string) => void;
}

/** Creates the runtime's folders, and returns its paths. */
export function processRuntimeFiles(directory: string): ProcessRuntimeFiles {
  const files = processRuntimePaths(directory);
  for (const path of [files.sandboxes, files.containers, files.volumes])
    mkdirSync(path, { recursive: true, mode: 0o711 });
  return files;
}

export function processRuntimePaths(directory: string): ProcessRuntimeFiles {
  const [sandboxes, containers, volumes] = ['sandboxes', 'containers', 'volumes'].map((name) =>
    join(directory, name),
  ) as [string, string, string];
  return {
    directory,
    sandboxes,
    containers,
    volumes,
    container: (id, file = '') => join(containers, id, file),
    sandbox: (id) => join(sandboxes, `${id}.json`),
    volume: (podUid, name = '') => join(volumes, podUid, name),
    // Removal is retried, because a shim that was just killed may still write its last file into the directory.
    remove: (path) => rmSync(path, { recursive: true, force: true, maxRetries: 5, retryDelay: 10 }),
  };
}

export const missingProgramMessage = (program: string): string =>
  `exec: "${program}": executable file not found (the process runtime runs the host's files; images need Docker)`;

/**
 * Whether a program exists and is executable. This is checked in advance, because under nsenter a missing program would
 * look as if it had run and failed.
 */
export function isProgramExecutable(
  program: string,
  { cwd, env, root = '' }: { cwd: string; env: Record<string, string>; root?: string },
): boolean {
  const places = program.includes('/') ? [''] : (env['PATH'] ?? '').split(':').map((place) => `${place}/`);
  return places.some((place) => {
    try {
      accessSync(root + resolve(cwd, `${place}${program}`), constants.X_OK);
      return true;
    } catch {
      return false; // The program is missing or not executable.
    }
  });
}
