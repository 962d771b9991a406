/** The settings that describe this machine's Node: labels, taints and its cloud provider. */
import * as z from 'zod';
import { labelValue, qualifiedName } from '../api/names.js';
import { isRecord } from '../base/is-record.js';
import { parseLabel, parseTaint, EFFECTS } from '../node/kubelet/node-options.js';

const MAX_ENTRIES = 64;

const labelProblem = (key: string, value = '') => [...qualifiedName(key), ...labelValue(value)][0];

/** A list or a mapping in a file; separated by commas in a flag or the environment. */
function entries(problemOf: (text: string) => string | undefined) {
  const asList = (value: unknown) => {
    if (typeof value === 'string') return value.split(',').flatMap((part) => part.trim() || []);
    if (!isRecord(value)) return value;
    return Object.entries(value).map(
      ([key, text]) => `${key}=${typeof text === 'string' ? text : (JSON.stringify(text ?? undefined) ?? '')}`,
    );
  };
  const entry = z.string().superRefine((text, context) => {
    const problem = problemOf(text);
    if (problem !== undefined) context.addIssue({ code: 'custom', message: `"${text}": ${problem}` });
  });
  return z.preprocess(asList, z.array(entry).max(MAX_ENTRIES));
}

export const nodeSettings = {
  nodeLabels: entries((text) => labelProblem(...parseLabel(text)))
    .optional()
    .describe('Labels that this Node always has, as key=value separated by commas'),
  nodeTaints: entries((text) => {
    const taint = parseTaint(text);
    return taint
      ? labelProblem(taint.key, taint.value)
      : `must be key[=value]:Effect, with one of ${EFFECTS.join(', ')}`;
  })
    .optional()
    .describe('Taints with which this Node is first registered, as key[=value]:Effect separated by commas'),
  cloudProvider: z
    .enum(['none', 'external'])
    .default('none')
    .describe('With external, a cloud controller manager initializes this Node and owns its addresses'),
  providerId: z
    .string()
    .regex(/^\S{1,512}$/, 'must be an ID without spaces, such as hcloud://4711')
    .optional()
    .describe("This machine's ID at its cloud provider. Default: the provider finds the machine by its name"),
};
