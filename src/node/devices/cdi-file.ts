/**
 * Pure: reads a file of the Container Device Interface (specification 0.3 to 1.1), as JSON or YAML. Unknown fields are
 * errors.
 */
import * as z from 'zod';
import { readYamlDocument } from '../../api/yaml-document.js';
import { decodeText } from '../../base/text.js';
import { HOOK_STAGES } from '../runtime/device-grants.js';

export const MAX_CDI_BYTES = 2 << 20;
const MAX_DEVICES = 1_024;
const MAX_ENTRIES = 4_096;
const MAX_DEPTH = 100;

const text = z.string().refine((value) => !value.includes('\0'), 'must not contain a NUL character');
const path = text.refine((value) => value.startsWith('/'), 'must be an absolute path');
const id = z.number().int().min(0).max(0xffff_ffff);
const variable = text.refine((value) => value.indexOf('=') > 0, 'must be NAME=VALUE');
/** Go reads `null` as an absent field. */
const optional = <T extends z.ZodType>(type: T) => type.nullish().transform((value) => value ?? undefined);
const list = <T extends z.ZodType>(type: T) =>
  z
    .array(type)
    .max(MAX_ENTRIES)
    .nullish()
    .transform((value) => value ?? []);

const edits = z.strictObject({
  env: list(variable),
  deviceNodes: list(
    z.strictObject({
      path,
      hostPath: optional(path.or(z.literal(''))),
      type: optional(z.enum(['', 'b', 'c', 'u', 'p'])),
      major: optional(id),
      minor: optional(id),
      fileMode: optional(id),
      permissions: optional(z.string().regex(/^(?:[rwm]{0,3}|none)$/, 'must consist of r, w and m')),
      uid: optional(id),
      gid: optional(id),
    }),
  ),
  mounts: list(
    z.strictObject({ hostPath: text.min(1), containerPath: path, type: optional(text), options: list(text) }),
  ),
  hooks: list(
    z.strictObject({
      hookName: z.enum(HOOK_STAGES),
      path,
      args: optional(z.array(text).max(MAX_ENTRIES)),
      env: optional(z.array(variable).max(MAX_ENTRIES)),
      timeout: optional(id.min(1)),
    }),
  ),
  additionalGids: list(id),
  intelRdt: optional(z.record(z.string(), z.unknown())),
  netDevices: list(z.unknown()),
});

const annotations = optional(z.record(z.string(), z.string()));
const deviceName = z
  .union([z.string(), id.transform(String)])
  .refine((name) => name.length <= 253 && /^[a-z0-9][\w.:-]*$/i.test(name), 'must be letters, digits and _ . : -');

const file = z.strictObject({
  cdiVersion: z.string().regex(/^v?(?:0\.[1-8]|1\.[01])\.0$/, 'must be a version from 0.1 to 1.1'),
  kind: z
    .string()
    .max(317)
    .regex(/^[a-z][\w.-]*\/[a-z][\w.-]*$/i, 'must be VENDOR/CLASS, such as example.com/sensor'),
  annotations,
  devices: z
    .array(z.strictObject({ name: deviceName, annotations, containerEdits: edits }))
    .min(1)
    .max(MAX_DEVICES)
    .refine((devices) => new Set(devices.map(({ name }) => name)).size === devices.length, 'has a name twice'),
  containerEdits: optional(edits),
});

export type CdiFile = z.infer<typeof file>;
export type CdiEdits = z.infer<typeof edits>;

/** Throws an error of one line that names the first mistake. */
export function parseCdiFile(bytes: Uint8Array): CdiFile {
  if (bytes.length > MAX_CDI_BYTES) throw new Error(`the file is larger than ${MAX_CDI_BYTES} bytes`);
  const parsed = file.safeParse(documentOf(decodeText(bytes)));
  if (parsed.success) return parsed.data;
  const { path: at = [], message = '' } = parsed.error.issues[0] ?? {};
  throw new Error(`${at.length > 0 ? `${at.join('.')}: ` : ''}${message}`.slice(0, 300));
}

function documentOf(source: string): unknown {
  try {
    return JSON.parse(source);
  } catch {
    return yamlOf(source);
  }
}

function yamlOf(source: string): unknown {
  const limits = { maxBytes: MAX_CDI_BYTES, maxDepth: MAX_DEPTH };
  const { value, duplicates } = readYamlDocument(source, limits, (number) => number);
  if (duplicates[0] !== undefined) throw new Error(duplicates[0].slice(0, 300));
  return value;
}
