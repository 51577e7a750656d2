/**
 * Cases that put unusual values in each status field, to check that both servers reject the same ones for the same
 * reasons.
 */
import type { Case, Json } from '../case.ts';
import { wrongStatuses } from '../fields.ts';
import { KINDS } from '../objects.ts';

export default (openapi: Json): Case[] => wrongStatuses(openapi, KINDS);
