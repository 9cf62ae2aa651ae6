-- Every type of column of MariaDB at its extremes, odd names, and every kind of object and grant.
SET NAMES utf8mb4, sql_mode = 'ALLOW_INVALID_DATES,NO_AUTO_VALUE_ON_ZERO', time_zone = '+05:30', check_constraint_checks = 0;
USE shop;

CREATE TABLE numbers (
  id INT AUTO_INCREMENT PRIMARY KEY, f FLOAT, scaled FLOAT(9, 2), d DOUBLE, wide DOUBLE(30, 5), money DECIMAL(65, 30),
  tiny TINYINT, big BIGINT UNSIGNED, least BIGINT, padded INT(8) ZEROFILL, bits BIT(64), positive INT CHECK (positive > 0));
INSERT INTO numbers VALUES
  (0, 12345.67, 1234567.89, 0.1, 1e20, -0.000000000000000000000000000001, -128, 18446744073709551615,
   -9223372036854775808, 42, 18446744073709551615, 0),
  (1, 3.402823466e38, -0.01, 1.7976931348623157e308, 0.00001, 99999999999999999999999999999999999, 127, 0, 1, 0, 0, 1),
  (2, 1.4e-45, NULL, 4.9e-324, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO numbers (f, scaled, d) SELECT (RAND(seq) - 0.5) * POW(10, seq % 70 - 35.0), RAND(seq) * 1e6, RAND(seq) * POW(7, seq % 600 - 300.0)
  FROM seq_1_to_2000;

CREATE TABLE times (day DATE, clock TIME(6), moment DATETIME(6), stamp TIMESTAMP(6) NULL DEFAULT CURRENT_TIMESTAMP, y YEAR);
INSERT INTO times VALUES
  ('0000-00-00', '-838:59:59.999999', '9999-12-31 23:59:59.999999', '2038-01-19 08:44:07.999999', 0),
  ('2020-02-30', '838:59:59', '0000-00-00 00:00:00', '0000-00-00 00:00:00', 2155), (NULL, NULL, NULL, NULL, NULL);

CREATE TABLE texts (
  utf VARCHAR(40) CHARSET utf8mb4, latin VARCHAR(300) CHARSET latin1, wide VARCHAR(9) CHARSET utf16, japanese TEXT CHARSET sjis,
  fixed CHAR(5), raw BINARY(4), document JSON, choice ENUM('2', '1', ''), flags SET('2', '1', 'é'),
  v6 INET6, v4 INET4, uuid UUID, shape GEOMETRY);
INSERT INTO texts VALUES
  (CONCAT('😀 '' " \\ ;', CHAR(0), '\r\n\Z '), 'é ÿ', 'a😀', '表\\', 'a ', x'00FF27', '{"a": "\\n"}', '1', '1,é',
   '1234:5678:9ab::1', '10.0.0.1', '123e4567-e89b-12d3-a456-426655440000', ST_GeomFromText('POLYGON((0 0,1 1,0.1 2,0 0))', 4326)),
  ('', 'plain', '', '', '', '', 'null', '', '', '::', '0.0.0.0', NULL, POINT(1e-300, 2)),
  ('NULL', x'81', NULL, NULL, NULL, NULL, NULL, 'no such choice', NULL, NULL, NULL, NULL, NULL);

CREATE TABLE large (id INT PRIMARY KEY, body LONGBLOB, words LONGTEXT CHARSET utf8mb4);
INSERT INTO large VALUES (1, REPEAT(x'FF0027', 3 << 20), NULL), (2, 'short', 'short'), (3, REPEAT('a', 1 << 20), REPEAT('😀é', 300000));

CREATE DATABASE `a.b ``c'é`;
CREATE TABLE `a.b ``c'é`.`order; --` (
  `select` INT, `a``b` INT INVISIBLE DEFAULT 7, twice INT AS (`select` * 2) STORED, thrice INT AS (`select` * 3) VIRTUAL);
INSERT INTO `a.b ``c'é`.`order; --` (`select`, `a``b`) VALUES (1, 8);
CREATE TABLE zoned (
  id INT PRIMARY KEY, paid TIMESTAMP(6) NULL, due DATETIME, body MEDIUMBLOB, day DATE AS (paid) STORED, hour INT AS (HOUR(paid)) VIRTUAL,
  label VARCHAR(20) AS (CONCAT(hour, ':', MINUTE(paid), '\\')) STORED, `due
(unix)` BIGINT AS (UNIX_TIMESTAMP(due)) STORED, KEY (day));
INSERT INTO zoned (id, paid, due, body) VALUES (1, '2024-03-01 02:00:00.000001', '2024-03-01', NULL), (2, NULL, NULL, REPEAT('b', 2 << 20));
SET time_zone = '-08:00';
INSERT INTO zoned (id, paid, due) SELECT seq, '2024-01-01' + INTERVAL seq HOUR, '2024-01-01' FROM seq_3_to_100;
CREATE TABLE parts (id INT PRIMARY KEY) PARTITION BY HASH (id) PARTITIONS 3;
INSERT INTO parts SELECT seq FROM seq_1_to_10;
CREATE TABLE children (parent INT, FOREIGN KEY (parent) REFERENCES numbers (id));
INSERT INTO children VALUES (1);

CREATE SEQUENCE tickets NOCACHE;
DO NEXTVAL(tickets), NEXTVAL(tickets);
CREATE VIEW a_view AS SELECT f FROM numbers;
CREATE TRIGGER doubles BEFORE INSERT ON parts FOR EACH ROW SET NEW.id = NEW.id * 2;
CREATE PROCEDURE refund() SELECT 1;
CREATE FUNCTION tax() RETURNS INT DETERMINISTIC RETURN 19;
CREATE EVENT nightly ON SCHEDULE EVERY 1 DAY DISABLE DO DELETE FROM children;

CREATE ROLE auditor;
GRANT SELECT ON shop.* TO auditor;
CREATE USER clerk IDENTIFIED BY 'clerk';
GRANT auditor TO clerk;
GRANT SELECT (f), UPDATE (d) ON shop.numbers TO clerk;
GRANT INSERT ON shop.parts TO clerk;
GRANT EXECUTE ON PROCEDURE shop.refund TO clerk;
GRANT EXECUTE ON FUNCTION shop.tax TO clerk
