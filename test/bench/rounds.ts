/**
 * Measures the sides of a comparison in rounds, and collects their figures.
 * Read next: comparison.ts (a whole run), comparison-table.ts (what is printed), kept-runs.ts (what is stored).
 */
import { errorMessageOf } from '#src/base/errors.ts';
import { formatFigure } from './load.ts';
import { Interrupted } from './scratch.ts';
import { orderOfTurn } from './turns.ts';

/**
 * `kontiki` is this checkout. So is `control`, whose ratio differs from 1 only by noise. `earlier` is another commit,
 * `peer` another program, and `floor` the least that Node needs for the same work.
 */
export type Role = 'kontiki' | 'control' | 'earlier' | 'peer' | 'floor';

export interface Side {
  role: Role;
  name: string;
}

export interface Row {
  /** What is measured, with its unit. */
  title: string;
  /** The peer's programs with their versions. */
  peer: string;
  /** Absent for a row that only gives context, and so has no ratio. */
  better?: 'higher' | 'lower';
  /** The row with the processor time of the same work. */
  cpuTitle?: string;
  /** Set if the figure varies too much on a quiet machine to show that a run was disturbed. */
  isNoisy?: true;
  /** A ratio to the peer, or a figure in the row's unit. */
  goal?: { times: number } | { figure: number };
}

/** One figure for each round; null where the round did not measure it. */
export type Samples = Partial<Record<Role, (number | null)[]>>;

export type Note = (row: Pick<Row, 'title'>, figure: number) => void;
export type NotingSide<S = Side> = S & { note: Note };
type Measure<S> = (side: S, note: Note) => Promise<void>;

export class Rounds {
  /** The rows' samples by title. */
  readonly samples = new Map<string, Samples>();
  readonly failures: string[] = [];
  readonly #count: number;
  readonly #print: (line: string) => void;

  constructor(count: number, print: (line: string) => void) {
    if (!(Number.isInteger(count) && count > 0)) throw new Error(`--rounds is ${count}; give a whole number from 1`);
    this.#count = count;
    this.#print = print;
  }

  /** Gives each round all sides, which it measures in turns (turns.ts). Their order is swapped from round to round. */
  async paired<S extends Side>(sides: readonly S[], measure: (sides: NotingSide<S>[]) => Promise<void>): Promise<void> {
    for (let round = 0; round < this.#count; round += 1) {
      const noting = orderOfTurn(sides, round).map((side) => ({ ...side, note: this.#noteOf(round, side) }));
      await this.attempt(`round ${round + 1}`, () => measure(noting));
    }
  }

  /**
   * Measures one side at a time, for work that is too long for turns. The order is swapped from round to round, which
   * cancels only a steady drift; a control shows the rest.
   */
  async alternate<S extends Side>(sides: readonly S[], measure: Measure<S>): Promise<void> {
    for (let round = 0; round < this.#count; round += 1)
      for (const side of orderOfTurn(sides, round)) await this.#measure(round, side, measure);
  }

  /** Measures all sides at the same time. It is only for idle programs, which do not compete for the processor. */
  async together<S extends Side>(sides: readonly S[], measure: Measure<S>): Promise<void> {
    for (let round = 0; round < this.#count; round += 1)
      await Promise.all(sides.map((side) => this.#measure(round, side, measure)));
  }

  /** Records a failure of `work` instead of throwing it, so that a long run keeps its other figures. */
  async attempt(what: string, work: () => Promise<void>): Promise<void> {
    try {
      await work();
    } catch (error) {
      if (error instanceof Interrupted) throw error;
      const failure = `${what} failed: ${errorMessageOf(error).trim()}`;
      this.failures.push(failure);
      this.#print(failure);
    }
  }

  async #measure<S extends Side>(round: number, side: S, measure: Measure<S>): Promise<void> {
    await this.attempt(`round ${round + 1}, ${side.name}`, () => measure(side, this.#noteOf(round, side)));
  }

  #noteOf(round: number, side: Side): Note {
    return ({ title }, figure) => {
      if (!Number.isFinite(figure)) throw new Error(`'${title}' is ${figure}`);
      const samples = this.samples.get(title) ?? {};
      (samples[side.role] ??= Array.from({ length: this.#count }, () => null))[round] = figure;
      this.samples.set(title, samples);
      this.#print(`round ${round + 1}, ${side.name}: ${title}: ${formatFigure(figure)}`);
    };
  }
}

export const figuresOf = (samples: Samples | undefined, role: Role): number[] =>
  samples?.[role]?.filter((figure) => figure !== null) ?? [];

/** Returns how many times as good `figure` is as `other`: above 1, it is better. */
export const timesAsGood = ({ better }: Row, { figure, other }: { figure: number; other: number }): number =>
  better === 'higher' ? figure / other : other / figure;

/** Returns how many times as good Kontiki is as another side, for each round that measured both. */
export function ratiosOf(row: Row, samples: Samples | undefined, against: Role): number[] {
  if (row.better === undefined) return [];
  return (samples?.kontiki ?? []).flatMap((figure, round) => {
    const other = samples?.[against]?.[round] ?? null;
    return figure === null || other === null ? [] : [timesAsGood(row, { figure, other })];
  });
}
