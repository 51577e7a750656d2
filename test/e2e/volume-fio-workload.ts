/**
 * A Pod's script that runs fio in rounds, and the test's view of it. Each round overwrites one of a few files (slots) in
 * random order with a pattern that names the slot, the round and the offset. It syncs the file, and notes the round in a
 * folder outside of the volume. Before each round fio verifies all noted slots, bypassing the page cache, so a lost
 * write shows like a wrong one.
 */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { eventually } from '#test/support/lab.ts';
import { DEADLINE_MS } from './volume-under-test.ts';

export const FIO_SLOTS = 4;
/** The text in every block of a slot. The slot `cold` is written only once. */
export const fioSlotText = (slot: number | 'cold'): string => `slot-${slot}-round-`;

export class FioWorkload {
  readonly #notes: string;

  /** `notes` is a folder that survives power cuts. */
  constructor(notes: string) {
    this.#notes = notes;
  }

  get script(): string {
    return `
      notes=${this.#notes}
      note() { echo $2 >$notes/new; mv $notes/new $notes/$1; }
      job() { echo --name=$1 --filename=$1 --verify_pattern=\\"$1-round-$2\\"%o; }
      run() {
        output=\`fio --thread --size=1m --bs=4k --direct=1 --rw=randwrite --verify=pattern --verify_state_save=0 "$@" 2>&1\` && return
        echo "$output" | grep -E '^(fio|verify|pattern):' | head -n 4 >>$notes/errors; exit 1
      }
      write() { rm -f $notes/$1; run --do_verify=0 --end_fsync=1 \`job $1 $2\`; sync .; note $1 $2; }
      [ -e $notes/slot-cold ] || write slot-cold 0
      round=\`cat $notes/round 2>/dev/null || echo 0\`
      while :; do
        run --verify_only \`cd $notes; for slot in slot-*; do job $slot "$(cat $slot)"; done\`
        round=\`expr $round + 1\`
        write slot-$((round % ${FIO_SLOTS})) $round; note round $round; sleep 0.5
      done`;
  }

  #read(name: string): string {
    return readFileSync(join(this.#notes, name), { encoding: 'utf8', flag: 'a+' });
  }

  /** The last round that was synced. */
  get round(): number {
    return Number(this.#read('round'));
  }

  /** All errors that fio has printed. */
  get errors(): string[] {
    return this.#read('errors').split('\n').filter(Boolean);
  }

  /** The errors that report wrong data. Unlike I/O errors, no fault excuses them. */
  get mismatches(): string[] {
    return this.errors.filter((line) => /verify|pattern|multibyte/.test(line));
  }

  /** Waits until fio has verified all slots once more, or has found wrong data. */
  async progress(): Promise<void> {
    const goal = this.round + 2;
    await eventually('fio verifies and writes', DEADLINE_MS, () => {
      if (this.round >= goal || this.mismatches.length > 0) return Promise.resolve(true);
      throw new Error(`round ${this.round}; ${this.errors.slice(-2).join('; ')}`);
    });
  }
}
