//! Amazon DynamoDB.

mod probe;
mod settings;

pub use settings::DynamodbProbe;
