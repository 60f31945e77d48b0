import org.apache.activemq.artemis.core.server.embedded.EmbeddedActiveMQ;

/** Runs a broker with the configuration at a URL, until it is killed. */
class Start {
    public static void main(String[] arguments) throws Exception {
        new EmbeddedActiveMQ().setConfigResourcePath(arguments[0]).start();
        Thread.currentThread().join();
    }
}
