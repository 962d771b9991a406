/** What a project's history says of a version, without its objects. Pure. */
import * as z from 'zod';
import { VERSION_OUTCOMES } from '../../../api/skein/project-commands.js';
import type { StoredRecord } from './record-secrets.js';

export const summarySchema = z.object({
  time: z.string(),
  outcome: z.enum(VERSION_OUTCOMES).optional(),
  /** The id of the operation that made it. */
  operation: z.string().optional(),
  author: z.string().optional(),
  commit: z.string().optional(),
  subject: z.string().optional(),
  of: z.number().optional(),
  /** The point from just before it, and the mark of the version that ran on that data. */
  point: z.object({ atMs: z.number().min(0).max(8e15), version: z.string() }).optional(),
  failure: z.string().optional(),
  /** From the last version that worked. */
  changes: z.string().optional(),
  services: z.array(z.object({ name: z.string(), images: z.array(z.string()) })),
});

export type Summary = z.infer<typeof summarySchema>;

/** A record without a summary has worked, and has no `outcome`. */
export interface Entry extends Summary, StoredRecord {}

export const hasWorked = ({ outcome = 'Deployed' }: Pick<Entry, 'outcome'>): boolean => outcome === 'Deployed';

/** The number of the version whose objects it has. */
export const originOfEntry = ({ of, number }: Entry): number => of ?? number;
