/** Odd values in each field of each status: the same ones refused, with the same reasons? */
import type { Case, Json } from '../case.ts';
import { wrongStatuses } from '../fields.ts';
import { KINDS } from '../objects.ts';

export default (openapi: Json): Case[] => wrongStatuses(openapi, KINDS);
