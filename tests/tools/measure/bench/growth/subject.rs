//! One cluster under measurement, and the requests of the measured API. All go to the leader.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::Result;
use conclave_tests::etcd::GrpcClient;
use conclave_tests::etcd::messages::{
    AnyResponse, PutRequest, RangeRequest, RangeResponse, range_end,
};
use conclave_tests::load::fleet::FleetApi;
use conclave_tests::{Client, Request};
use serde_json::Value;
use tokio::sync::Mutex;

use crate::options::Options;
use crate::target::Target;

pub(super) const VALUE_BYTES: usize = 500;
pub(super) const PAGE_KEYS: usize = 500;

#[derive(Debug, Clone, Copy)]
pub(super) enum Column<'a> {
    EtcdApi,
    Native,
    Etcd(&'a Path),
}

pub(super) struct Subject {
    target: Target,
    /// Also loads the data for the native API.
    pub(super) grpc: GrpcClient,
    native: Option<Mutex<Client>>,
    pub(super) api: FleetApi,
}

impl Subject {
    pub(super) async fn start(options: &Options, column: Column<'_>) -> Result<Self> {
        let mut target = match column {
            Column::Etcd(binary) => Target::open_etcd(binary, VALUE_BYTES).await?,
            Column::EtcdApi | Column::Native => {
                Target::open(&Options {
                    etcd_api: true,
                    ..options.clone()
                })
                .await?
            }
        };
        let (mut api, mut native) = (FleetApi::Grpc(target.addresses[0].clone()), None);
        if let (Column::Native, Some(cluster)) = (column, target.cluster()) {
            let leader = &cluster[cluster.leader().await];
            (api, native) = (
                FleetApi::Native(leader.http_address()),
                Some(Mutex::new(leader.client())),
            );
        }
        let grpc = GrpcClient::connect(&target.addresses[0]).await;
        Ok(Self {
            target,
            grpc,
            native,
            api,
        })
    }

    /// Repeats `work` for at least `seconds`, and returns the mean processor time in milliseconds.
    pub(super) async fn cost(&self, seconds: u64, mut work: impl AsyncFnMut()) -> f64 {
        tokio::time::sleep(2 * crate::SETTLE).await;
        let (before, began, mut runs) = (self.target.cpu_time(), Instant::now(), 0);
        while runs == 0 || began.elapsed() < Duration::from_secs(seconds) {
            work().await;
            runs += 1;
        }
        let used = crate::used_since(before, &self.target).expect("running nodes");
        used.as_secs_f64() * 1_000.0 / f64::from(runs)
    }

    /// Returns `None` unless the native API is measured.
    async fn natively(&self, request: Request) -> Option<Value> {
        let response = self
            .native
            .as_ref()?
            .lock()
            .await
            .send(&request)
            .await
            .expect("a response");
        assert!(response.status < 300, "{response:?}");
        Some(serde_json::from_slice(&response.body).unwrap_or_default())
    }

    async fn range(&self, request: RangeRequest) -> RangeResponse {
        self.grpc.begin("KV/Range", &request).only().await
    }

    /// Reads a full page of a folder, at a revision or now.
    pub(super) async fn page(&self, folder: &str, start: &str, revision: Option<u64>) {
        let at = revision.map_or(String::new(), |it| format!("&revision={it}"));
        let target = format!(
            "/api/keys?prefix={folder}&start={start}&limit={PAGE_KEYS}&level=consistent{at}"
        );
        let keys = if let Some(page) = self.natively(Request::get(&target)).await {
            page["keys"].as_array().map_or(0, Vec::len)
        } else {
            let (key, limit, revision) = (start.into(), PAGE_KEYS as u64, revision.unwrap_or(0));
            self.range(RangeRequest {
                key,
                limit,
                revision,
                ..range_of(folder)
            })
            .await
            .kvs
            .len()
        };
        assert_eq!(keys, PAGE_KEYS);
    }

    pub(super) async fn count(&self, folder: &str) -> Option<u64> {
        let target = format!("/api/keys?prefix={folder}&count=true&limit=1&level=consistent");
        match self.natively(Request::get(&target)).await {
            Some(page) => page["count"].as_u64(),
            None => Some(
                self.range(RangeRequest {
                    count_only: true,
                    ..range_of(folder)
                })
                .await
                .count,
            ),
        }
    }

    pub(super) async fn get_at(&self, key: &str, revision: u64) {
        let target = format!("/api/keys/{key}?revision={revision}&level=consistent");
        if self.natively(Request::get(&target)).await.is_none() {
            assert_eq!(
                self.range(RangeRequest {
                    revision,
                    ..range_of(key)
                })
                .await
                .kvs
                .len(),
                1
            );
        }
    }

    pub(super) async fn put(&self) {
        let value = conclave_tests::random_value(VALUE_BYTES);
        if self
            .natively(Request::put("/api/keys/busy", value.clone()))
            .await
            .is_none()
        {
            let put = PutRequest {
                key: "busy".into(),
                value,
                prev_kv: false,
            };
            self.grpc.begin("KV/Put", &put).only::<AnyResponse>().await;
        }
    }

    pub(super) async fn delete(&self, folder: &str) {
        self.grpc
            .begin("KV/DeleteRange", &range_of(folder))
            .only::<AnyResponse>()
            .await;
    }
}

fn range_of(name: &str) -> RangeRequest {
    RangeRequest {
        key: name.into(),
        range_end: range_end(name),
        ..RangeRequest::default()
    }
}
