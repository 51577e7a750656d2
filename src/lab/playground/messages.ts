/** What the playground's page and its worker send each other. */
import type { ClusterScene } from '#src/dashboard/live/live.ts';
import type { PlaygroundAction, PlaygroundScript } from './script.ts';
import type { Traffic } from './traffic.ts';

/** Virtual time for each unit of real time. `slowMotion` is slow, and slower still while a message is in flight. */
export type PlayerSpeed = number | 'slowMotion';

export type PlayerCommand =
  /** Replays the script to its end. It then plays on only if it is new, and has no scenario. */
  | { type: 'load'; script: PlaygroundScript; scenario?: string | undefined }
  | { type: 'play' | 'pause' | 'step' | 'stepMessage' | 'back' | 'next' }
  | { type: 'speed'; speed: PlayerSpeed }
  | { type: 'seek'; toMs: number }
  | { type: 'act'; action: PlaygroundAction };

export interface ScenarioProgress {
  scenario: string;
  stepsDone: number;
  /** True from the actions of the next step until its condition holds. */
  isInStep: boolean;
}

export interface PlayerFrame {
  scene: ClusterScene;
  /** Undefined while the run is too fast for the eye to follow it. */
  traffic: Traffic | undefined;
  script: PlaygroundScript;
  /** The latest time that this run has reached. */
  horizonMs: number;
  mode: 'playing' | 'paused' | 'replaying';
  speed: PlayerSpeed;
  guide: ScenarioProgress | undefined;
  checkedEvents: number;
  violation: string | undefined;
  /** Why the run cannot go on. */
  ending: string | undefined;
  problem: string | undefined;
}
