/**
 * What an image's configuration asks of Docker and Kubernetes ignores, and how a kubelet reports it. Images and reports
 * are untrusted.
 */
import type { TrashAnnouncement } from '../previous-release.js';
import { posix } from 'node:path';
import { isRecord } from '../../base/is-record.js';

/**
 * `true` on a pod: its containers never start. Each waits with the reason {@link IMAGE_INSPECTED} once its image is on
 * the node.
 */
export const INSPECT_IMAGE = 'skein.dev/inspect-image';
/** The message of this reason is an {@link ImageReport} in JSON. */
export const IMAGE_INSPECTED = 'ImageInspected';

const MAX_REPORT_LENGTH = 16_384;

/**
 * The fields have the names and forms of an image's configuration. Durations are in nanoseconds, and 0 stands for the
 * default.
 */
export interface ImageSettings {
  readonly Volumes: readonly string[];
  /** Ports in the form `80/tcp`. */
  readonly ExposedPorts: readonly string[];
  /** Absent for root. */
  readonly User?: string;
  readonly Healthcheck?: {
    readonly Test: readonly string[];
    readonly Interval: number;
    readonly Timeout: number;
    readonly StartPeriod: number;
    readonly StartInterval: number;
    readonly Retries: number;
  };
}

/** For a runtime whose images have no configuration. */
export const NO_SETTINGS: ImageSettings = { Volumes: [], ExposedPorts: [] };

export interface ImageReport extends TrashAnnouncement {
  /** `REPOSITORY@sha256:…` if the digest in the image's registry is known, and else the engine's id. */
  readonly id: string;
  /** Absent if the runtime does not report them. */
  readonly settings?: ImageSettings | undefined;
  /** The image's platform, such as `linux/arm64`, if the node has neither that CPU nor an emulator. */
  readonly wrongPlatform?: string | undefined;
}

const textsOf = (value: unknown): string[] =>
  Array.isArray(value) ? value.filter((one) => typeof one === 'string') : isRecord(value) ? Object.keys(value) : [];
const amountOf = (value: unknown) =>
  typeof value === 'number' && Number.isSafeInteger(value) && value > 0 ? value : 0;

const MAX_USER_LENGTH = 80;

/** `user` is `USER[:GROUP]`. */
export const isRootUser = (user: string): boolean => ['', '0', 'root'].includes(user.split(':', 1)[0] ?? '');

/** Reads the settings from the `config` section of an image's configuration, or from this function's own result. */
export function imageSettingsOf(config: unknown): ImageSettings {
  const { Volumes, ExposedPorts, User, Healthcheck: check } = isRecord(config) ? config : {};
  const paths = textsOf(Volumes).map((path) => posix.resolve('/', path));
  return {
    Volumes: [...new Set(paths)].filter((path) => path !== '/').sort(),
    ExposedPorts: textsOf(ExposedPorts).sort(),
    ...(typeof User === 'string' && !isRootUser(User) && { User: User.slice(0, MAX_USER_LENGTH) }),
    ...(isRecord(check) && {
      Healthcheck: {
        Test: textsOf(check['Test']),
        Interval: amountOf(check['Interval']),
        Timeout: amountOf(check['Timeout']),
        StartPeriod: amountOf(check['StartPeriod']),
        StartInterval: amountOf(check['StartInterval']),
        Retries: amountOf(check['Retries']),
      },
    }),
  };
}

/** A long report loses its ports first, which come in ranges, and then all settings. */
export function imageReportText({ id, settings, keepsVolumes, wrongPlatform }: ImageReport): string {
  const texts = [settings, settings && { ...settings, ExposedPorts: [] }].map((one) =>
    JSON.stringify({ id, settings: one, keepsVolumes, wrongPlatform }),
  );
  return texts.find(({ length }) => length <= MAX_REPORT_LENGTH) ?? JSON.stringify({ id });
}

/** Undefined for text that is no report. */
export function parseImageReport(text: string): ImageReport | undefined {
  let report: unknown;
  try {
    report = JSON.parse(text);
  } catch {
    return undefined;
  }
  if (!isRecord(report) || typeof report['id'] !== 'string') return undefined;
  return {
    id: report['id'],
    ...(report['keepsVolumes'] === true && { keepsVolumes: true }),
    ...(typeof report['wrongPlatform'] === 'string' && { wrongPlatform: report['wrongPlatform'] }),
    ...(isRecord(report['settings']) && { settings: imageSettingsOf(report['settings']) }),
  };
}
