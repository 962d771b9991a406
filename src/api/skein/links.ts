/** Links to other clusters, as `/skein/v1/links` shows them and as they are stored. */

export const LINKS_PATH = '/skein/v1/links';
export const LINK_TOKENS_PATH = '/skein/v1/link-tokens';
/** Where a linked cluster connects, with an HTTP upgrade. */
export const LINK_UPGRADE_PATH = '/skein/v1/link';

/**
 * Links and their tokens are Secrets of this type and label in this namespace, so only cluster administrators can write
 * them.
 */
export const LINK_NAMESPACE = 'kube-system';
export const LINK_LABEL = 'skein.dev/link';
export const LINK_SECRET_TYPE = 'skein.dev/link';

interface NamespaceGrants {
  readonly offered: readonly string[];
  readonly accepted: readonly string[];
}

export interface LinkSummary extends NamespaceGrants {
  readonly name: string;
  readonly clusterId: string;
  readonly kind: 'cluster' | 'witness';
  readonly connected: boolean;
  /** The other cluster has removed the link. */
  readonly unlinked?: boolean;
  /** Since the last contact; absent when there was none since the answering peer started. */
  readonly silentSeconds?: number;
  /** Why the last attempt to connect failed. */
  readonly problem?: string;
  readonly version: string;
  readonly peers: readonly string[];
  readonly addresses: readonly string[];
  readonly remote: NamespaceGrants;
}
