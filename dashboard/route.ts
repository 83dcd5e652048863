/** The current route as path segments: `#/topics/orders/settings` is `["topics", "orders", "settings"]`. */
import { signal } from "@preact/signals";

export const route = signal(readRoute());

addEventListener("hashchange", () => {
  route.value = readRoute();
  scrollTo(0, 0);
});

export function linkTo(...parts: readonly string[]): string {
  return `#/${parts.map(encodeURIComponent).join("/")}`;
}

function readRoute(): readonly string[] {
  return location.hash.split("/").slice(1).filter((part) => part !== "").map((part) => {
    try {
      return decodeURIComponent(part);
    } catch {
      // Invalid percent-encoding in a hand-typed URL. Keep the segment as is; the view reports that it was not found.
      return part;
    }
  });
}
