import { useState } from "preact/hooks";
import type { Cluster } from "./api_types.ts";
import { call } from "./api.ts";
import { usePolled } from "./use_polling.ts";

/** Commands that work as they are, for a broker that has nothing to show yet. */
export function TryIt() {
  const cluster = usePolled((signal) => call<Cluster>("v1/cluster?limit=1", { signal }), 60_000).value;
  const http = shellWord(new URL(".", location.href).href.replace(/\/$/, ""));
  const [first] = cluster?.nodes ?? [];
  const host = first?.host.includes(":") ? `[${first.host}]` : first?.host;
  const commands = [
    [
      "Write a record",
      `curl -s ${http}/v1/topics/greetings/records -H 'content-type: application/json' -d '{"value":"Hello, log!"}'`,
    ],
    ["Follow the topic", `curl -sN ${http}/v1/topics/greetings/records -H 'accept: text/event-stream'`],
    ["Write from a Kafka client", `echo 'from kcat' | kcat -b ${shellWord(`${host}:${first?.port}`)} -P -t greetings`],
  ] as const;
  return (
    <section>
      <h2>Connect</h2>
      <dl class="commands">
        {commands.map(([what, command]) => (
          <div key={what}>
            <dt>{what}</dt>
            <dd>
              <code tabIndex={0}>{command}</code>
              <Copy text={command} />
            </dd>
          </div>
        ))}
      </dl>
      <p class="quiet">
        <a href="openapi.json">API description</a> · <a href="metrics">Metrics for Prometheus</a>
      </p>
    </section>
  );
}

export function Copy({ text }: { text: string }) {
  const [isCopied, setCopied] = useState(false);
  // Only pages over HTTPS and on this machine have a clipboard.
  if (!isSecureContext) return null;
  const copy = async (): Promise<void> => {
    await navigator.clipboard.writeText(text);
    setCopied(true);
    setTimeout(() => setCopied(false), 2_000);
  };
  return <button type="button" onClick={copy}>{isCopied ? "Copied" : "Copy"}</button>;
}

/** The text where it means itself to a shell, else in quotes. */
function shellWord(text: string): string {
  return /^[A-Za-z0-9._~:/[\]-]*$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`;
}
