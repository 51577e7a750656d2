/** Finds the fields that have no effect in any variant. One is enough, since variants share the fields at the top. Pure. */
import type { YamlField } from '#src/lab/fields.ts';

export class FieldEffects {
  readonly #fields = new Map<unknown, { field: YamlField; acts: boolean; whyNot: string }>();

  note(field: YamlField, acts: boolean, whyNot: string): void {
    if (field.isGiven && this.#fields.get(field.node)?.acts !== true)
      this.#fields.set(field.node, { field, acts, whyNot });
  }

  noteIdle(): void {
    for (const { field, acts, whyNot } of this.#fields.values()) if (!acts) field.noteIdle(whyNot);
  }
}
