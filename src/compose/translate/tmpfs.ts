/** Mounts in memory, with Docker's mount options. */
import { isTmpfsOption, TMPFS_OPTIONS } from '../../api/skein/docker-annotations.js';
import { attach, type Placement, type Source } from './attach.js';
import type { Draft } from './draft.js';
import { bytesOf, sizeText, type Field } from './field.js';

export const memory = (bytes: number | undefined): Source => ({
  emptyDir: { medium: 'Memory', ...(bytes ? { sizeLimit: sizeText(bytes) } : {}) },
});

export const optionIn = (options: readonly string[], name: string): string | undefined =>
  options.find((one) => one.startsWith(`${name}=`))?.slice(name.length + 1);

/** Warns of the mount options that are not applied. Some of them protect, such as `noexec` and `sec=krb5p`. */
export function warnOfOptions(field: Field, options: readonly string[]): void {
  const protects = options.some((one) => /^(no(exec|suid|dev|symfollow)$|(mode|nr_\w+|xprtsec)=|sec=krb)/.test(one));
  if (options.length > 0) field.warn(`${options.join(',')} has no effect`, protects ? 'exposure' : 'difference');
}

export function noteTmpfsOptions(draft: Draft, volume: string, options: readonly string[]): void {
  for (const option of new Set(options.filter(isTmpfsOption))) draft.annotate(TMPFS_OPTIONS, `${volume}:${option}`);
}

/** Docker forbids each of these in a tmpfs unless an option allows it. */
const ALLOWANCES = ['exec', 'suid', 'dev'];

export function attachTmpfs(draft: Draft, bytes: number | undefined, placement: Placement, options: string[] = []) {
  const forbidden = ALLOWANCES.filter((one) => !options.includes(one)).map((one) => `no${one}`);
  noteTmpfsOptions(draft, attach(draft, memory(bytes), placement), [...forbidden, ...options]);
}

/** A mount of the type `tmpfs`. Its `mode` is a number, or octal digits in a string. */
export function addTmpfsMount(draft: Draft, mount: Field, placement: Placement): void {
  const mode = mount.get('tmpfs').get('mode').mode(0o7777);
  const options = mode === undefined ? [] : [`mode=${mode.toString(8).padStart(3, '0')}`];
  attachTmpfs(draft, mount.get('tmpfs').get('size').bytes(), placement, options);
}

/** An item of a service's `tmpfs`. */
export function addTmpfs(draft: Draft, item: Field): void {
  const [mountPath = '', text] = item.required().split(':');
  const options = text?.split(',') ?? [];
  const isApplied = (one: string) => isTmpfsOption(one) || ALLOWANCES.includes(one) || /^(size=|r[ow]$)/.test(one);
  warnOfOptions(
    item,
    options.filter((one) => !isApplied(one)),
  );
  const placement = { mountPath, ...(options.includes('ro') && { readOnly: true }) };
  attachTmpfs(draft, bytesOf(optionIn(options, 'size') ?? ''), placement, options);
}
