/** The scenes in scenes/, and what a node showed in them. README.md describes the steps. */
import { globSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { brotliCompressSync, brotliDecompressSync } from 'node:zlib';

export interface ApiObject {
  kind: string;
  metadata: { name: string };
}

export interface Step {
  create?: ApiObject;
  patch?: string;
  body?: unknown;
  delete?: string;
  grace?: number;
  wait?: number;
  note?: string;
  pod?: string;
  is?: string;
  status?: string;
  all?: boolean;
  events?: string;
  exec?: string;
  in?: string;
  logs?: string;
  query?: string;
  node?: string;
  kubelet?: 'kill' | 'start';
  diary?: string;
  first?: number;
  times?: boolean;
  /** The story that the step's output belongs to; absent: the one with the scene's name. */
  as?: string;
  until?: string;
  /** Seconds. */
  within?: number;
  only?: string;
  quiet?: boolean;
}

export interface Scene {
  name: string;
  /** CI plays it. It is short, and does not depend on the machine. */
  sample?: boolean;
  /** It disturbs the whole node. Such scenes come last, one by one, in the order of their files. */
  alone?: boolean;
  objects?: ApiObject[];
  steps: Step[];
}

/** The lines that each step printed, by story and step. */
export type Stories = Record<string, Record<string, string[]>>;
/** By the name of the scene. */
export type Recording = Record<string, Stories>;

const RECORDING = join(import.meta.dirname, 'recording.json.br');

export const readScenes = (): Scene[] =>
  globSync(join(import.meta.dirname, 'scenes/*.json'))
    .toSorted()
    .flatMap((file) => JSON.parse(readFileSync(file, 'utf8')) as Scene[]);

/** What the real node showed. */
export const readRecording = (): Recording =>
  JSON.parse(brotliDecompressSync(readFileSync(RECORDING)).toString()) as Recording;

/** Keeps the recordings of other scenes. */
export function saveRecording(played: Recording): void {
  const all = { ...readRecording(), ...played };
  const kept = readScenes().flatMap(({ name }) => (name in all ? [[name, all[name]] as const] : []));
  writeFileSync(RECORDING, brotliCompressSync(JSON.stringify(Object.fromEntries(kept))));
}
