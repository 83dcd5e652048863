/** `npm run docs`: updates the generated regions of the reference pages in `docs/`. */
import { writeFile } from "node:fs/promises";
import { generateReference, REFERENCES } from "./references.ts";

for (const path of Object.keys(REFERENCES)) {
  const { url, current, generated } = await generateReference(path);
  if (generated !== current) await writeFile(url, generated);
  console.log(`${path}: ${generated === current ? "up to date" : "updated"}`);
}
