/**
 * Property tests try the same cases in every run, so that what makes one fail is a change. SKEIN_PROPERTY_SEED names other cases, for whoever
 * looks for faults that nobody knows yet.
 */
import * as fc from 'fast-check';

fc.configureGlobal({ seed: Number(process.env.SKEIN_PROPERTY_SEED ?? 1) });
