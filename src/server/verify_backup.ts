import type { Platform } from "../platform/platform.ts";
import { bucketKeys } from "../sasl/secret_file.ts";
import { type BucketReport, verifyBucket } from "../tiered_storage/verify_bucket.ts";
import { readSecretFile } from "./read_secret_file.ts";

/** Opens the bucket at `url` as a broker with this secret file would, and runs `verifyBucket`. */
export async function verifyBackup(platform: Platform, url: string, secretFile?: string): Promise<BucketReport> {
  const keys = secretFile === undefined ? [] : await readSecretFile(platform.files, secretFile, bucketKeys);
  const bucket = await platform.outbound!.openTieredStorage(url);
  try {
    return await verifyBucket(platform, bucket, keys);
  } finally {
    bucket.close();
  }
}
