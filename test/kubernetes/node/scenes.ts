/** Loads the scenes in scenes/ and the output that a real node recorded for them. README.md describes the steps. */
import { globSync, readFileSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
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
  /** The scenario that the step's output belongs to. Defaults to the scene's name. */
  as?: string;
  until?: string;
  /** The time limit in seconds. */
  within?: number;
  only?: string;
  quiet?: boolean;
}

export interface Scene {
  name: string;
  /** Whether CI runs this scene. Such a scene is short and does not depend on the machine. */
  sample?: boolean;
  /** Whether the scene disturbs the whole node. Such scenes run last, one at a time, in the order of their files. */
  alone?: boolean;
  objects?: ApiObject[];
  steps: Step[];
}

/** The lines that each step printed, keyed by scenario and step. */
export type Stories = Record<string, Record<string, string[]>>;
/** The output of all scenes, keyed by scene name. */
export type Recording = Record<string, Stories>;

const RECORDING = join(import.meta.dirname, 'recording.json.br');

const SCENES = join(import.meta.dirname, 'scenes');

/** Returns the names of the files in `scenes/`, without `.json`. */
export const listSceneFiles = (): string[] =>
  globSync('*.json', { cwd: SCENES })
    .toSorted()
    .map((file) => basename(file, '.json'));

export const readScenes = (files = listSceneFiles()): Scene[] =>
  files.flatMap((file) => JSON.parse(readFileSync(join(SCENES, `${file}.json`), 'utf8')) as Scene[]);

/** Reads the output recorded on the real node. */
export const readRecording = (): Recording =>
  JSON.parse(brotliDecompressSync(readFileSync(RECORDING)).toString()) as Recording;

/** Saves the recordings of the given scenes and keeps those of all other scenes. */
export function saveRecording(played: Recording): void {
  const all = { ...readRecording(), ...played };
  const kept = readScenes().flatMap(({ name }) => (name in all ? [[name, all[name]] as const] : []));
  writeFileSync(RECORDING, brotliCompressSync(JSON.stringify(Object.fromEntries(kept))));
}
