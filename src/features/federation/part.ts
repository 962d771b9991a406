/**
 * How a part of federation is started. Nothing in this layer is loaded until the cluster has a link or a link token.
 */
import type { Clock } from '../../base/clock.js';
import type { Service } from '../../base/lifecycle.js';
import type { Logger } from '../../base/log.js';
import type { Metrics } from '../../base/metrics.js';
import type { Random } from '../../base/random.js';
import type { Client } from '../../client/client.js';
import type { Links } from './links/link.js';

export interface FederationEnvironment {
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Logger;
  readonly metrics: Metrics;
  readonly client: Client;
  readonly links: Links;
  readonly nodeName: string;
}

export interface FederationPart {
  /** Runs on every peer. The place to register handlers. */
  readonly onEveryPeer?: (environment: FederationEnvironment) => Service;
  /**
   * Runs on the peer that holds the `controllers` role, again for each term. Writes of `client` fail once the term has
   * ended.
   */
  readonly whileElected?: (environment: FederationEnvironment) => Service;
  /** Returns lines for `skein status`; it is called on every peer. */
  readonly warnings?: () => readonly string[];
}
