/** The rules that have no case, by the reason. Nothing shows that their advice ends them, so keep this list short. */
export const UNTRIED: Readonly<Record<string, readonly string[]>> = {
  'it needs a disk that fails or is replaced': ['VolumeDataMissing', 'VolumePoolFailed', 'VolumePoolReadOnly'],
  'it needs a protected namespace': ['NamespaceFailedOver'],
};
