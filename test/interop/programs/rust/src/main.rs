//! Runs the rskafka checks: rskafka-checks HOST:PORT. See test/clients/checks.mjs for the output format.

use std::{collections::BTreeMap, error::Error, process::ExitCode, sync::Arc, time::Duration};

use chrono::{DateTime, TimeDelta, Utc};
use rskafka::{
    client::{
        Client, ClientBuilder,
        partition::{Compression, OffsetAt, PartitionClient, UnknownTopicHandling},
    },
    record::{Record, RecordAndOffset},
};

type Outcome = Result<(), Box<dyn Error + Send + Sync>>;

const WAIT: Duration = Duration::from_secs(40);

async fn check(capability: &str, what: &str, run: impl Future<Output = Outcome>) {
    let outcome = match tokio::time::timeout(WAIT, run).await {
        Ok(outcome) => outcome,
        Err(_) => Err(format!("timed out after {WAIT:?}").into()),
    };
    match outcome {
        Ok(()) => println!("ok {capability}: {what}"),
        Err(error) => {
            let reason = error
                .to_string()
                .split_whitespace()
                .collect::<Vec<_>>()
                .join(" ");
            println!(
                "failed {capability}: {what}: {}",
                reason.chars().take(500).collect::<String>()
            );
        }
    }
}

fn equal<T: PartialEq + std::fmt::Debug>(found: T, expected: T, what: &str) -> Outcome {
    if found == expected {
        return Ok(());
    }
    let short = |value: T| format!("{value:?}").chars().take(200).collect::<String>();
    Err(format!("{what}: expected {}, got {}", short(expected), short(found)).into())
}

/// Returns a name that is unique across runs.
fn fresh(name: &str) -> String {
    format!("rskafka-{name}-{:x}", Utc::now().timestamp_micros())
}

async fn create_topic(
    client: &Client,
    name: &str,
) -> Result<Arc<PartitionClient>, Box<dyn Error + Send + Sync>> {
    let topic = fresh(name);
    client
        .controller_client()?
        .create_topic(&topic, 1, 1, 10_000)
        .await?;
    Ok(Arc::new(
        client
            .partition_client(topic, 0, UnknownTopicHandling::Retry)
            .await?,
    ))
}

fn record(key: Option<&[u8]>, value: Option<&[u8]>) -> Record {
    Record {
        key: key.map(Vec::from),
        value: value.map(Vec::from),
        headers: BTreeMap::new(),
        timestamp: now(),
    }
}

/// The current time, truncated to the millisecond precision that Kafka stores.
fn now() -> DateTime<Utc> {
    DateTime::from_timestamp_millis(Utc::now().timestamp_millis()).expect("a valid timestamp")
}

fn numbered(count: usize) -> Vec<Record> {
    (0..count)
        .map(|index| record(None, Some(format!("record {index}").repeat(20).as_bytes())))
        .collect()
}

async fn read_all(
    partition: &PartitionClient,
    count: usize,
) -> Result<Vec<RecordAndOffset>, Box<dyn Error + Send + Sync>> {
    let mut read: Vec<RecordAndOffset> = Vec::new();
    while read.len() < count {
        let next = read.last().map_or(0, |last| last.offset + 1);
        read.extend(partition.fetch_records(next, 1..1_000_000, 1_000).await?.0);
    }
    Ok(read)
}

async fn expect_records(partition: &PartitionClient, expected: Vec<Record>) -> Outcome {
    let read = read_all(partition, expected.len()).await?;
    equal(
        read.iter().map(|one| one.offset).collect(),
        (0..expected.len() as i64).collect::<Vec<_>>(),
        "offsets",
    )?;
    equal(
        read.into_iter().map(|one| one.record).collect(),
        expected,
        "consumed records",
    )
}

async fn shapes(client: &Client) -> Outcome {
    let partition = create_topic(client, "shapes").await?;
    let every_byte: Vec<u8> = (0..=255).collect();
    let records = vec![
        record(Some(b"plain"), Some(b"value")),
        record(None, Some(b"without a key")),
        record(Some(b"tombstone"), None),
        record(Some(b""), Some(b"")),
        record(Some("ключ".as_bytes()), Some(&every_byte)),
        record(Some(b"large"), Some("Sentinel ".repeat(20_000).as_bytes())),
    ];
    partition
        .produce(records.clone(), Compression::NoCompression)
        .await?;
    expect_records(&partition, records).await
}

async fn headers(client: &Client) -> Outcome {
    let partition = create_topic(client, "headers").await?;
    let headers = [("one", vec![1]), ("empty", vec![]), ("имя", vec![0, 255])];
    let mut with_headers = record(None, Some(b"v"));
    with_headers.headers = headers
        .into_iter()
        .map(|(name, value)| (name.to_owned(), value))
        .collect();
    partition
        .produce(vec![with_headers.clone()], Compression::NoCompression)
        .await?;
    expect_records(&partition, vec![with_headers]).await
}

async fn codec(client: &Client, name: &str, compression: Compression) -> Outcome {
    let partition = create_topic(client, &format!("codec-{name}")).await?;
    let records = numbered(2_000);
    partition.produce(records.clone(), compression).await?;
    expect_records(&partition, records).await
}

async fn times(client: &Client) -> Outcome {
    let partition = create_topic(client, "times").await?;
    let start = now() - TimeDelta::seconds(100);
    let records = (0..10).map(|index| {
        let timestamp = start + TimeDelta::seconds(index);
        Record {
            timestamp,
            ..record(None, Some(b"v"))
        }
    });
    partition
        .produce(records.collect(), Compression::NoCompression)
        .await?;
    let mut found = Vec::new();
    for after in [-1, 0, 3_500, 9_000] {
        found.push(
            partition
                .get_offset(OffsetAt::Timestamp(start + TimeDelta::milliseconds(after)))
                .await?,
        );
    }
    found.push(partition.get_offset(OffsetAt::Earliest).await?);
    found.push(partition.get_offset(OffsetAt::Latest).await?);
    equal(found, vec![0, 0, 4, 9, 0, 10], "offsets")
}

async fn administration(client: &Client) -> Outcome {
    let partition = create_topic(client, "admin").await?;
    partition
        .produce(numbered(10), Compression::NoCompression)
        .await?;
    partition.delete_records(4, 10_000).await?;
    equal(
        partition.get_offset(OffsetAt::Earliest).await?,
        4,
        "log start offset",
    )?;
    let is_listed = async || {
        Ok::<_, rskafka::client::error::Error>(
            client
                .list_topics()
                .await?
                .iter()
                .any(|one| one.name == partition.topic()),
        )
    };
    equal(is_listed().await?, true, "listed")?;
    client
        .controller_client()?
        .delete_topic(partition.topic(), 10_000)
        .await?;
    while is_listed().await? {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    Ok(())
}

/// Prints at least `count` values from the start of partition 0.
async fn print_values(client: &Client, topic: &str, count: &str) -> Result<(), Box<dyn Error>> {
    let partition = client.partition_client(topic, 0, UnknownTopicHandling::Retry).await?;
    let (mut next, mut left) = (0, count.parse::<i64>()?);
    while left > 0 {
        let (records, _) = partition.fetch_records(next, 1..1_000_000, 1_000).await?;
        next = records.last().map_or(next, |last| last.offset + 1);
        for each in records {
            println!("{}", String::from_utf8(each.record.value.unwrap_or_default())?);
            left -= 1;
        }
    }
    Ok(())
}

#[tokio::main]
async fn main() -> ExitCode {
    let Some(address) = std::env::args().nth(1) else {
        eprintln!("Usage: rskafka-checks HOST:PORT [TOPIC COUNT]");
        return ExitCode::from(2);
    };
    let client = ClientBuilder::new(vec![address])
        .build()
        .await
        .expect("failed to connect to the broker");
    if let (Some(topic), Some(count)) = (std::env::args().nth(2), std::env::args().nth(3)) {
        print_values(&client, &topic, &count).await.expect("failed to read the topic");
        return ExitCode::SUCCESS;
    }
    check("produce", "edge-case keys and values", shapes(&client)).await;
    check("headers", "multiple, empty and binary headers", headers(&client)).await;
    let codecs = [
        ("none", Compression::NoCompression),
        ("gzip", Compression::Gzip),
        ("snappy", Compression::Snappy),
        ("lz4", Compression::Lz4),
        ("zstd", Compression::Zstd),
    ];
    for (name, compression) in codecs {
        check("codecs", name, codec(&client, name, compression)).await;
    }
    println!("none idempotent: each record once: rskafka has no idempotent producer");
    check(
        "offsets by time",
        "by timestamp, earliest and latest",
        times(&client),
    )
    .await;
    println!("none group: commits: rskafka has no groups");
    check(
        "admin",
        "create, trim, list and delete a topic",
        administration(&client),
    )
    .await;
    ExitCode::SUCCESS
}
