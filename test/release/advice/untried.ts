/** The rules that have no case, by the reason. Nothing shows that their advice ends them, so keep this list short. */
export const UNTRIED: Readonly<Record<string, readonly string[]>> = {
  '`scripts/chaos --crowd` provokes the shortage and checks the cause, but carries out no fix': ['NodeShortOfCPU'],
  'it needs a disk that fails or goes back in time': [
    'VolumeDataMissing',
    'VolumeDataOutdated',
    'VolumePoolFailed',
    'VolumePoolReadOnly',
    'VolumeRolledBack',
  ],
  'it needs a peer that returns to an old release': ['FeatureIgnored', 'WorkersUnrestricted'],
  'it needs a larger lab': ['NamespaceFailedOver', 'NodeNameTaken', 'PeerUnconnected', 'PodRangeOverlap'],
};
