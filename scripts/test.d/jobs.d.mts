export function jobsOf(
  tests: readonly { tier: string; file: string; seconds?: number | undefined }[],
  isTogether: (file: string) => boolean,
): { tier: string; files: string[] }[];
