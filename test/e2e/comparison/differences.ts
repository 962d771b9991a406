/**
 * The known differences between Docker Compose and skein. Each is a row of the table in docs/reference/compose.md, and excuses a
 * fact only if `skein up` has printed its warning for that project. Remove a row when it is fixed; do not add one.
 */
import type { Facts } from './scenario.js';

export interface Difference {
  /** The first column of its row. */
  readonly title: string;
  /** Matches `PROJECT STEP SERVICE KEY: DOCKER'S VALUE -> SKEIN'S VALUE`, with `none` for a fact that one lacks. */
  readonly facts: RegExp;
  readonly warning: RegExp;
}

export const DIFFERENCES: readonly Difference[] = [
  {
    title: 'files outside volumes, after a restart',
    facts: /^\w+ crash (\w+) file\.\/tmp\/by-\1: .* marked -> none$/,
    warning: /a container that is restarted loses what it wrote outside its volumes/,
  },
  {
    title: 'a `tmpfs`',
    facts: / crash store file\.\/data\/(memory|scratch)(\/by-store: none -> .*|: 755 0:0 -> 1777 0:0)$/,
    warning: /a tmpfs keeps its files when the container is restarted/,
  },
  {
    title: 'anonymous volumes, after `down`',
    facts:
      /^(storage|build) again \w+ file\.\/data\/(own|anonymous|declared|log)\/(by-\w+: none|events: 644 0:0 start) -> /,
    warning: /anonymous volumes and VOLUMEs are used again after down/,
  },
  {
    title: 'a `VOLUME` inside a volume',
    facts: /^storage (\w+ (donor|heir)|again store) file\.\/data\/outer\/inner\/by-store: none -> /,
    warning: /a VOLUME inside another volume is part of that one/,
  },
  {
    title: 'a `VOLUME` inside a path of the machine',
    facts:
      /^storage (\w+ store file\.\/data\/host\/inner\/seed: .* -> none$|again store file\.\/data\/host\/inner\/by-store: none)/,
    warning: /its VOLUME \/data\/host\/inner is kept in the mount at \/data\/host, and does not get the image's files/,
  },
  {
    title: 'a `VOLUME` inside an `external` volume',
    facts: /^storage again store file\.\/data\/foreign\/inner\/by-store: none -> /,
    warning: /its VOLUME \/data\/foreign\/inner is kept in the external volume foreign/,
  },
  {
    title: 'a mounted directory that the image lacks',
    facts: / file\.\/data\/\w+: 755 0:0 -> 777 0:0$/,
    warning: /every user may write to a mounted directory that the image lacks/,
  },
  {
    title: '`secrets` and `configs`',
    facts:
      / (mount\.\/(run\/secrets|etc\/app)\/\w+: none -> ro|file\.\/(run\/secrets\/renamed|etc\/app\/setting): 644 (.*) -> 44[04] \4)$/,
    warning: /secrets and configs are read-only, with the mode 0444 by default/,
  },
  {
    title: 'a Job that has not changed',
    facts: /^process (change|crash|again) \w+ file\.\/data\/log\/setup: (.*) ran -> \2$/,
    warning: /Warning: setup has not changed, so it is not run again/,
  },
  {
    title: '`post_start`',
    facts: /^process (crash|again) \w+ file\.\/data\/log\/post-start: (.*) -> \2 ran$/,
    warning: /post_start: it also runs when the container is restarted/,
  },
  {
    title: '`pre_stop`',
    facts:
      /^process (change|crash|again) \w+ file\.\/data\/log\/events: 644 0:0 start (.*) -> 644 0:0 start pre-stop \2$/,
    warning: /pre_stop: it also runs when an update replaces the container/,
  },
  {
    title: 'swap, and a shortage of CPU or memory',
    facts: / up \w+ (oom_score_adj|cgroup\.(cpu\.(shares|weight)|memory\.(memsw\.limit_in_bytes|swap\.max|low))): /,
    warning: /containers get no swap; without reservations, they yield first when CPU or memory is short/,
  },
  {
    title: 'variables and name resolution',
    facts:
      / (env\.KUBERNETES_\w+: none -> .*|resolver\.search: .* -> network\.svc\.cluster\.local .*|resolver\.options: .* -> ndots:5.*|app visit\.front\.sent-from-own-name: yes -> no)$/,
    warning:
      /containers see KUBERNETES_\* variables, and the cluster's search domains with ndots:5\n +a service's name has a stable address/,
  },
  {
    title: 'a port, asked on a machine without the pod',
    facts: /^network \w+ 8086 (outside: 8005 sees the client -> 8005 sees another|localhost: 8005 -> closed)$/,
    warning:
      /elsewhere: 8086\/TCP at \S+ and at localhost there; also at \S+, where the service does not see the client's/,
  },
  {
    title: 'an `internal` network',
    facts: /^network \w+ back reach\.MACHINE:8087: 8087 -> $/,
    warning: /internal: a service with no other network cannot reach the machine's own ports/,
  },
  {
    title: 'keys without effect',
    facts:
      /^tuning up \w+ (Cpus_allowed_list|hostname|file\.\/(etc\/app\/inline|run\/secrets\/key)): |^tuning up guest init: yes -> no$/,
    warning: /has no effect: Kubernetes has no such setting/,
  },
];

/** One line for each fact that differs, in the form that {@link Difference.facts} matches. */
export function differingFacts(project: string, docker: Facts, skein: Facts): string[] {
  return Object.keys({ ...docker, ...skein })
    .filter((key) => docker[key] !== skein[key])
    .map((key) => `${project} ${key}: ${docker[key] ?? 'none'} -> ${skein[key] ?? 'none'}`);
}

export const differenceOf = (line: string): Difference | undefined => DIFFERENCES.find(({ facts }) => facts.test(line));
